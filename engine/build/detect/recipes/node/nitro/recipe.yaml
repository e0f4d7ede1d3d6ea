name: Nitro
order: 2
when: '{{.Uses "nitro" "nitropack" "@solidjs/start"}}'
before-build: ENV NITRO_PRESET=node-server
start: '{{or (.Part "start-script") "node .output/server/index.mjs"}}'
