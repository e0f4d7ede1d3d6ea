services:
  migrate:
    image: localhost/busybox:1
    command: od -tx1 /run/secrets/key
    restart: on-failure:2
    user: "1000"
    secrets: [{source: key, uid: "1000", mode: 0400}]
    volumes: ["shared:/shared"]
secrets:
  key: {file: key.bin}
