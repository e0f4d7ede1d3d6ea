# The Debian and RPM packages. build.sh puts their files below ROOT.
name: steppe
arch: ${ARCH}
version: ${VERSION}
maintainer: ${MAINTAINER}
license: Apache-2.0
section: admin
priority: optional
description: |
  workload orchestrator in one binary
  Runs containers, services, batch and system jobs on one machine or thousands.
  Reads the files of Compose, Kubernetes and Nomad, and deploys source code.
recommends: [ca-certificates, btrfs-progs]
contents:
  - {src: "${ROOT}/usr/bin/steppe", dst: /usr/bin/steppe, expand: true}
  - {src: "${ROOT}/usr/lib/systemd/system/steppe.service", dst: /usr/lib/systemd/system/steppe.service, expand: true}
  - {src: "${ROOT}/usr/share/bash-completion/completions/steppe", dst: /usr/share/bash-completion/completions/steppe, expand: true}
  - {src: "${ROOT}/usr/share/doc/steppe", dst: /usr/share/doc/steppe, type: tree, expand: true}
  - {dst: /etc/steppe.d, type: dir, file_info: {mode: 0755}}
  - {src: "${ROOT}/etc/steppe.d/steppe.hcl", dst: /etc/steppe.d/steppe.hcl, type: config|noreplace, expand: true}
  - {dst: /var/lib/steppe, type: dir, file_info: {mode: 0711}}
scripts:
  postinstall: packaging/postinst
  preremove: packaging/prerm
  postremove: packaging/postrm
overrides:
  rpm: # dnf removes what a package recommends even if the package itself refuses to go
    recommends: [ca-certificates]
    suggests: [btrfs-progs]
rpm:
  buildhost: reproducible
