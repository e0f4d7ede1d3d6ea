services:
  base:
    image: localhost/busybox:${TAG}
    tty: true
