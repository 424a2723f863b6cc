# Pushes and clones over smart HTTP: git_client.sh PORT
set -eu
url=http://ada:test@127.0.0.1:$1/$1.git
git init --quiet --bare --initial-branch main "$1.git"
git init --quiet --initial-branch main "source-$1"
cd "source-$1"

# git sends a pack above 1 MiB in chunks, and compresses a request for many tags.
head --bytes 3000000 /dev/urandom >data
git add data
git config user.name Ada
git config user.email ada@example.net
git commit --quiet --message "Add data"
for number in {1..30}; do git tag --message Release "v$number"; done
git push --quiet --tags "$url" main

for version in 0 2; do
    git -c protocol.version=$version clone --quiet "$url" clone-$version
    cmp data clone-$version/data
    echo "protocol $version: $(git -C clone-$version tag | wc --lines) tags"
done
