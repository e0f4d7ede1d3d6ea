name: React Router or Remix
when: '{{.Uses "@react-router/dev" "@remix-run/dev"}}'
output: '{{if match `\bssr\s*:\s*false` (.Code "react-router.config.*" "vite.config.*")}}build/client{{end}}'
start: |
  {{if .Part "start-script"}}{{.Part "start-script"}}
  {{else if .Uses "@react-router/serve"}}react-router-serve build/server/index.js
  {{else if .Uses "@remix-run/serve"}}remix-serve build/{{if .Has "vite.config.*"}}server/{{end}}index.js
  {{end}}
