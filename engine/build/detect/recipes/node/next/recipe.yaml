name: Next.js
when: '{{.Uses "next"}}'
mode: '{{match `\boutput\s*:\s*["''](export|standalone)` (.Code "next.config.*")}}'
output: |
  {{if or (eq (.Part "mode") "export") (match `next export` (.Script "build"))}}
  {{with match `\bdistDir\s*:\s*["'](.+?)["']` (.Code "next.config.*")}}{{$.Directory .}} {{end}}out
  {{end}}
fallback: =404
refuse: |
  {{if and .Processes (eq (.Part "mode") "export") (match `next start` .Command)}}
  next.config has output: "export", which next start refuses: remove the start command, and the site is served as files
  {{end}}
build: '{{or (.Inherited "build") "next build"}}'
before-build: |
  ENV NEXT_TELEMETRY_DISABLED=1 AUTH_TRUST_HOST=true
  {{.Part "build-variables"}}
standalone: '{{if and (eq (.Part "mode") "standalone") (not (match `distDir` (.Code "next.config.*")))}}.next/standalone{{with .Package}}/{{.}}{{end}}{{end}}'
after-build: '{{with .Part "standalone"}}RUN cp -R .next/static {{.}}/.next/ && if [ -d public ]; then cp -R public {{.}}/; fi{{end}}'
start: |
  {{if and (.Part "standalone") (not (replace `^next start$` "" (.Script "start")))}}node {{.Part "standalone"}}/server.js
  {{else}}{{or (.Part "start-script") "next start"}}
  {{end}}
# The standalone server listens only at the address of HOSTNAME.
before-start: |
  {{.Inherited "before-start"}}
  {{if .Part "standalone"}}export HOSTNAME=0.0.0.0{{end}}
notes: |
  {{.Inherited "notes"}}
  {{with .Part "example-variables" | replace `\b(?:\w*AUTH_SECRET|(?:DATABASE|POSTGRES)_URL)\b ?` ""}}
  give those of .env.example's variables that the app needs with -e: {{.}}
  {{end}}
port: '{{or (match `next start.* (?:-p|--port)[ =](\d+)` (.Script "start")) (.Inherited "port")}}'
