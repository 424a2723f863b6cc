# A tag such as v0.4.0 publishes the files of `cargo xtask release`, and the images. A run by hand only builds them.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  files:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100.1-bookworm
      # The tutorial runs in namespaces of its own.
      options: --privileged
    steps:
      - uses: actions/checkout@v5
      - run: git config --global --add safe.directory "$PWD"
      - name: Compare the tag with the version
        if: github.event_name == 'push'
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: cargo xtask release
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: target/dist

  publish:
    needs: files
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v5
        with:
          name: dist
          path: target/dist
      - name: Build the images
        run: |
          version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
          for image in "node=weir:$version" "ratelimit=weir-ratelimit:$version" zookeeper=weir-zookeeper:3.9; do
            name=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/${image#*=}
            docker build --file deploy/container/Dockerfile --target "${image%=*}" --tag "$name" \
              --build-arg "WEIR_COMMIT=$GITHUB_SHA" \
              --label "org.opencontainers.image.revision=$GITHUB_SHA" \
              --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
            echo "$name" >> target/images
          done
      - name: Publish
        if: github.event_name == 'push'
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          xargs -n 1 docker push < target/images
          gh release create "$GITHUB_REF_NAME" --notes "CHANGELOG.md lists the changes." target/dist/*
