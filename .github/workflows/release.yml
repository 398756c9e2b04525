# A version tag produces a release. Each publishing job runs only if its repository variable is set.
# docs/development/releasing.md lists the variables and secrets.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The Go proxy archive includes the commit that sdk/gocron requires.
          persist-credentials: false
      - name: Check the tag of sdk/gocron
        run: |
          if [ -z "$(git tag --points-at HEAD "sdk/gocron/$GITHUB_REF_NAME")" ]; then
            echo "::error::This commit lacks the tag sdk/gocron/$GITHUB_REF_NAME. Push that tag, and run this workflow again."
            exit 1
          fi
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: actions/setup-python@v6 # It reads .python-version.
      - name: Build the artifacts
        env:
          PRIVATE_KEY: ${{ secrets.SIGNING_KEY }}
          SIGNING_PASSPHRASE: ${{ secrets.SIGNING_PASSPHRASE }}
          MAVEN_UPLOAD_URL: ${{ vars.MAVEN_UPLOAD_URL }}
        run: |
          if [ -n "$PRIVATE_KEY" ]; then
            export SIGNING_KEY=$RUNNER_TEMP/signing-key
            trap 'rm -f "$SIGNING_KEY"' EXIT
            (umask 077 && printenv PRIVATE_KEY >"$SIGNING_KEY")
          elif [ -n "$MAVEN_UPLOAD_URL" ]; then
            echo "::error::Maven Central requires signatures. Set the secret SIGNING_KEY, and run this workflow again."
            exit 1
          fi
          unset PRIVATE_KEY
          make release VERSION="$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v6
        with:
          name: dist
          path: dist
          if-no-files-found: error

  release:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: dist
      - name: Attach the artifacts to a release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: |
          version=${GITHUB_REF_NAME#v}
          sha256sum --check SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --verify-tag --prerelease="$PRERELEASE" \
            --title "Conch $version" --notes-file "conch-$version-changes.md" ./*

  image:
    if: vars.IMAGE_REPOSITORY != ''
    needs: release
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: dist
      - name: Publish the image
        env:
          IMAGE_REPOSITORY: ${{ vars.IMAGE_REPOSITORY }}
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: |
          version=${GITHUB_REF_NAME#v}
          printenv REGISTRY_PASSWORD | skopeo login --username "$REGISTRY_USER" --password-stdin "${IMAGE_REPOSITORY%%/*}"
          skopeo copy --all --preserve-digests "oci-archive:conch-$version-image.tar" "docker://$IMAGE_REPOSITORY:$version"

  chart:
    if: vars.CHART_REPOSITORY != ''
    needs: image
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: dist
      - name: Publish the chart, with the published image as its default
        env:
          CHART_REPOSITORY: ${{ vars.CHART_REPOSITORY }}
          IMAGE_REPOSITORY: ${{ vars.IMAGE_REPOSITORY }}
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: |
          version=${GITHUB_REF_NAME#v}
          tar xzf "conch-$version.tgz"
          sed -i "s|^image: conch:|image: $IMAGE_REPOSITORY:|" conch/values.yaml
          grep -Fx "image: $IMAGE_REPOSITORY:$version" conch/values.yaml
          helm package conch --destination published
          printenv REGISTRY_PASSWORD | helm registry login --username "$REGISTRY_USER" --password-stdin "${CHART_REPOSITORY%%/*}"
          helm push "published/conch-$version.tgz" "oci://$CHART_REPOSITORY"

  python:
    if: vars.PUBLISH_PYTHON == 'true'
    needs: release
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      id-token: write # PyPI authenticates the workflow as a trusted publisher.
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: dist
      - run: mkdir dist && mv conch_client-* dist
      - uses: pypa/gh-action-pypi-publish@release/v1

  node:
    if: vars.PUBLISH_NODE == 'true'
    needs: release
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      id-token: write # npm authenticates the workflow as a trusted publisher.
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: dist
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - name: Publish the Node client
        env:
          DIST_TAG: ${{ contains(github.ref_name, '-') && 'next' || 'latest' }}
        run: npm publish "./conch-client-${GITHUB_REF_NAME#v}.tgz" --tag "$DIST_TAG"

  java:
    if: vars.MAVEN_UPLOAD_URL != ''
    needs: release
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: dist
      - name: Upload the Java client for validation
        env:
          MAVEN_UPLOAD_URL: ${{ vars.MAVEN_UPLOAD_URL }}
          MAVEN_TOKEN: ${{ secrets.MAVEN_TOKEN }}
        run: |
          curl --silent --show-error --fail-with-body --header "Authorization: Bearer $(printf %s "$MAVEN_TOKEN" | base64 -w0)" \
            --form "bundle=@conch-${GITHUB_REF_NAME#v}-maven.zip" "$MAVEN_UPLOAD_URL"
