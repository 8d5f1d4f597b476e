# On a tag such as v1.2.3, this builds and tests everything that belongs to a release. The results are the run's artifacts.
#
# It publishes only from a tag, only if all builds have passed, and only where the repository's owner has set a variable
# to `true`: PUBLISH_PYPI, PUBLISH_IMAGE, PUBLISH_SITE or PUBLISH_RELEASE. docs/development.md has the steps.
name: Release
on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

# Naming the shell turns pipefail on.
defaults:
  run:
    shell: bash

jobs:
  package:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    outputs:
      version: ${{ steps.version.outputs.version }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - name: Check that the tag is the version
        id: version
        run: |
          version=$(python -c 'import tomllib; print(tomllib.load(open("pyproject.toml", "rb"))["project"]["version"])')
          if [ "$GITHUB_REF_TYPE" = tag ] && [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but pyproject.toml has the version $version."
            exit 1
          fi
          echo "version=$version" >>"$GITHUB_OUTPUT"
      - name: Take the notes from the changelog
        env:
          VERSION: ${{ steps.version.outputs.version }}
        run: |
          series=${VERSION%.dev*}
          series=${series%.0}
          # Links to files of the repository must be absolute on the page of a release.
          awk -v heading="## $series" '/^## / { inside = $0 == heading; next } inside' CHANGELOG.md |
            sed -E "s|\]\(([^):]+)\)|]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/\1)|g" >notes.md
          if [ ! -s notes.md ]; then
            echo "::error::CHANGELOG.md has no section $series."
            exit 1
          fi
      - run: pip install build twine
      - name: Build the sdist, and the interpreted wheel from it
        run: python -m build && twine check --strict dist/*
      - uses: actions/upload-artifact@v6
        with:
          name: dist-interpreted
          path: dist
      - uses: actions/upload-artifact@v6
        with:
          name: notes
          path: notes.md

  interpreted:
    needs: package
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    strategy:
      matrix:
        python: ["3.11", "3.12", "3.13", "3.14"]
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - uses: actions/download-artifact@v7
        with:
          name: dist-interpreted
          path: dist
      # The tests compare nodes with redis-server, and change the clocks of processes.
      - run: sudo apt-get update && sudo apt-get install -y redis-server redis-tools faketime
      - run: pip install "$(echo dist/*.whl)[test]"
      - run: tests/installation/first-steps.sh
      - run: pytest -q --stage quick --numprocesses auto --dist loadfile tests/unit tests/client tests/processes

  # pyproject.toml says for which versions of Python, and how the wheels are tested. Those for Linux are tuned.
  compiled:
    needs: package
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15, macos-15-intel]
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - run: pip install cibuildwheel==4.3.5
      - run: cibuildwheel --output-dir dist
      - uses: actions/upload-artifact@v6
        with:
          name: dist-${{ matrix.runner }}
          path: dist

  image:
    needs: package
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 75
    strategy:
      fail-fast: false
      matrix:
        include:
          - {architecture: amd64, runner: ubuntu-24.04}
          - {architecture: arm64, runner: ubuntu-24.04-arm}
    env:
      VERSION: ${{ needs.package.outputs.version }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Build the image
        run: |
          docker build --file deploy/image/Dockerfile --tag trivet --build-arg TRIVET_TUNED=1 \
            --label "org.opencontainers.image.version=$VERSION" \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
      - name: Try the image
        run: |
          docker run --rm trivet --version | grep -F "trivet $VERSION (compiled), tuned"
          docker run --rm trivet demo --seed 1
      - run: docker save --output image.tar trivet
      - uses: actions/upload-artifact@v6
        with:
          name: image-${{ matrix.architecture }}
          path: image.tar

  site:
    needs: package
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: make docs
      - uses: actions/upload-pages-artifact@v4
        with:
          path: build/site

  # The jobs with further permissions do not check the repository out, and run none of its code.
  publish-pypi:
    if: github.ref_type == 'tag' && vars.PUBLISH_PYPI == 'true'
    needs: [package, interpreted, compiled, image, site]
    runs-on: ubuntu-24.04
    environment: pypi
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          pattern: dist-*
          merge-multiple: true
          path: dist
      - uses: pypa/gh-action-pypi-publish@release/v1

  publish-image:
    if: github.ref_type == 'tag' && vars.PUBLISH_IMAGE == 'true'
    needs: [package, interpreted, compiled, image, site]
    runs-on: ubuntu-24.04
    permissions:
      packages: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          pattern: image-*
      - name: Push the images under one name
        env:
          REGISTRY: ${{ vars.IMAGE_REGISTRY }}
          TOKEN: ${{ github.token }}
          VERSION: ${{ needs.package.outputs.version }}
        run: |
          # The name of an image has no capital letters.
          image="${REGISTRY:?set the variable IMAGE_REGISTRY}/${GITHUB_REPOSITORY,,}:$VERSION"
          docker login --username "$GITHUB_ACTOR" --password-stdin "$REGISTRY" <<<"$TOKEN"
          for architecture in amd64 arm64; do
            docker load --input "image-$architecture/image.tar"
            docker tag trivet "$image-$architecture"
            docker push "$image-$architecture"
          done
          # From this list, Docker pulls the image that fits its machine.
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"

  publish-site:
    if: github.ref_type == 'tag' && vars.PUBLISH_SITE == 'true'
    needs: [package, interpreted, compiled, image, site]
    runs-on: ubuntu-24.04
    environment:
      name: github-pages
      url: ${{ steps.pages.outputs.page_url }}
    permissions:
      id-token: write
      pages: write
    steps:
      - uses: actions/deploy-pages@v4
        id: pages

  publish-release:
    if: github.ref_type == 'tag' && vars.PUBLISH_RELEASE == 'true'
    needs: [package, interpreted, compiled, image, site]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          pattern: dist-*
          merge-multiple: true
          path: dist
      - uses: actions/download-artifact@v7
        with:
          name: notes
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
          VERSION: ${{ needs.package.outputs.version }}
        run: |
          gh release create "$GITHUB_REF_NAME" dist/* --repo "$GITHUB_REPOSITORY" --verify-tag \
            --title "Trivet $VERSION" --notes-file notes.md
