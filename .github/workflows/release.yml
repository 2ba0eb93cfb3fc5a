# Makes a draft release from a tag such as v0.9.0. Not yet run on a hosted service; actionlint accepts it.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  build:
    strategy:
      matrix:
        include:
          - { arch: x86_64, runner: ubuntu-24.04 }
          - { arch: aarch64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    env:
      ARCH: ${{ matrix.arch }}
    steps:
      - uses: actions/checkout@v7
      - name: Check that package.json and the changelog have the tag's version
        run: |
          test "$GITHUB_REF_NAME" = "v$(node -p 'require("./package.json").version')"
          grep -qxF "## ${GITHUB_REF_NAME#v}" CHANGELOG.md
      - name: Build the packages and their checksums
        run: npx -y deno@2.9.11 task package --target "$ARCH"
      - name: Keep one copy of the package that is the same for all architectures
        if: matrix.arch != 'x86_64'
        run: rm dist/dust-rqlite_*
      - name: Build the image, as a file for docker load
        shell: bash
        run: |
          version=${GITHUB_REF_NAME#v}
          file=dust-$version-linux-$ARCH.image.tar.gz
          docker build -t "dust:$version" -f scripts/container/Dockerfile .
          docker run --rm --entrypoint dust "dust:$version" --version
          cd dist
          docker save "dust:$version" | gzip > "$file"
          sha256sum "$file" > "$file.sha256"
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.arch }}
          path: dist/
          if-no-files-found: error

  draft:
    needs: [ci, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          merge-multiple: true
      - run: sha256sum --check ./*.sha256
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." ./*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
