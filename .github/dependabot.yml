version: 2

updates:
  # The other modules replace the root module, so they need its versions. Dependabot skips their indirect requirements:
  # run make tidy on its branch, and push the result.
  - package-ecosystem: gomod
    directories:
      - /
      - /bench
      - /chaos/compat
      - /coordinator/webui/browser
      - /examples
      - /packaging
      - /sdk/gocron
      - /tools
    schedule:
      interval: weekly
    groups:
      go:
        patterns: ["*"]

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ["*"]

  # The Python and Node clients have no dependencies at run time.
  - package-ecosystem: maven
    directory: /clients/java
    schedule:
      interval: monthly
    groups:
      java:
        patterns: ["*"]
    ignore:
      - dependency-name: "*"
        update-types: ["version-update:semver-major"]
