name: SvelteKit
when: '{{.Uses "@sveltejs/kit"}}'
config: '{{.Code "svelte.config.*" "vite.config.*"}}'
adapter: '{{.Part "config" | match `["'']@sveltejs/adapter-([\w-]+)`}}'
hosted: '{{.Part "adapter" | match `^(?:auto|vercel|netlify|cloudflare.*)$`}}'
directory: '{{or (.Part "config" | match `\b(?:out|pages)\s*:\s*["''](.+?)["'']`) "build" | .Directory}}'
output: '{{if eq (.Part "adapter") "static"}}{{.Part "directory"}}{{end}}'
fallback: '{{with .Part "config" | match `\bfallback\s*:\s*["'']((?:index|200)\.html)`}}/{{.}}{{else}}=404{{end}}'
# It is installed apart, so that the lock file holds.
tools: '{{if .Part "hosted"}}RUN npm install --no-audit --no-fund --legacy-peer-deps --prefix /app/node_modules/.adapter @sveltejs/adapter-node@5{{end}}'
before-build: |
  {{with .Part "hosted"}}
  RUN sed -i 's|@sveltejs/adapter-{{.}}|/app/node_modules/.adapter/node_modules/@sveltejs/adapter-node/index.js|' *.config.*
  {{end}}
  {{.Part "build-variables"}}
notes: |
  {{.Inherited "notes"}}
  {{with .Part "hosted"}}it is built with adapter-node in the place of adapter-{{.}}{{end}}
after-build: '{{if not .Output}}ENV PROTOCOL_HEADER=x-forwarded-proto ADDRESS_HEADER=x-real-ip{{end}}'
start: '{{or (.Part "start-script") (print "node " (.Part "directory"))}}'
