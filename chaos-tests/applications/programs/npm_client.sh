# Publishes a scoped package to the trial's registry, and installs it from there: npm_client.sh PORT
set -eu
name=@shop/greeting-$1
mkdir -p "npm-$1"/{library,user}
cd "npm-$1"
export HOME=$PWD
cat >.npmrc <<END
registry=http://127.0.0.1:$1/
//127.0.0.1:$1/:_authToken=test
audit=false
fetch-retries=0
update-notifier=false
END

cd library
echo "{\"name\": \"$name\", \"version\": \"1.0.0\"}" >package.json
echo 'module.exports = "hello";' >index.js
npm publish >&2

cd ../user
echo '{}' >package.json
npm install --cache empty "$name" >&2
node --print "require('$name')"
