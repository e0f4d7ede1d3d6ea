name: Nuxt
when: '{{.Uses "nuxt"}}'
output: '{{if match `nux[ti] generate` (or .Options.Build (.Script "build"))}}.output/public dist{{end}}'
fallback: /200.html
before-build: '{{if not .Output}}ENV NITRO_PRESET=node-server{{end}}'
build: '{{or (.Inherited "build") "nuxt build"}}'
start: '{{or (.Part "start-script") "node .output/server/index.mjs"}}'
