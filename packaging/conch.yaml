# What the packages for Debian and Red Hat contain, in the form of nfpm
# (https://nfpm.goreleaser.com/docs/configuration/). `make package` sets the variables.
name: conch
arch: ${ARCH}
platform: linux
version: ${VERSION}
section: net
priority: optional
maintainer: The Conch authors
homepage: https://github.com/conch-lock/conch
license: Apache-2.0
description: |-
  Distributed locks and leader election
  One of many machines runs a job, the others wait in order, and tokens keep
  a holder that was paused from writing late. Server and command line.

contents:
  - src: ${BUILD}/conch
    expand: true
    dst: /usr/bin/conch
    file_info: { mode: 0755 }
  - src: files/conch.toml
    dst: /etc/conch.toml
    type: config|noreplace
    packager: rpm
  # dpkg stops an upgrade with a question if both the package and the user have changed a configuration
  # file. The Debian package therefore has only a template, which postinstall.sh copies.
  - src: files/conch.toml
    dst: /usr/share/conch/conch.toml
    packager: deb
  - src: files/conch.service
    dst: /usr/lib/systemd/system/conch.service
  - src: files/conch-backup.service
    dst: /usr/lib/systemd/system/conch-backup.service
  - src: files/conch-cron.service
    dst: /usr/lib/systemd/system/conch-cron.service
  - src: files/conch-cron-dir.service
    dst: /usr/lib/systemd/system/conch-cron-dir.service
  - dst: /etc/conch-cron.d
    type: dir
    file_info: { mode: 0755 }
  - src: ${SHARED}/man1
    expand: true
    dst: /usr/share/man/man1
    type: tree
  - src: ${SHARED}/completion/conch.bash
    expand: true
    dst: /usr/share/bash-completion/completions/conch
  - src: ${SHARED}/completion/conch.fish
    expand: true
    dst: /usr/share/fish/vendor_completions.d/conch.fish
  - src: ${SHARED}/completion/_conch
    expand: true
    dst: /usr/share/zsh/vendor-completions/_conch
    packager: deb
  - src: ${SHARED}/completion/_conch
    expand: true
    dst: /usr/share/zsh/site-functions/_conch
    packager: rpm
  - src: ../LICENSE
    dst: /usr/share/doc/conch/copyright
  - src: ${BUILD}/NOTICE
    expand: true
    dst: /usr/share/doc/conch/NOTICE

overrides:
  deb:
    depends: [passwd]
    scripts:
      postinstall: files/postinstall.sh
      preremove: files/preremove.sh
      postremove: files/postremove.sh
  rpm:
    depends: [shadow-utils]
    scripts:
      postinstall: files/postinstall.sh
      preremove: files/preremove.sh
      postremove: files/postremove.sh
