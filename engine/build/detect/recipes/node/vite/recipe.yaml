name: Vite
# Most other frameworks depend on it.
order: 1
when: '{{and (.Uses "vite") (.Has "index.html" "src/index.html")}}'
# Vite's preview is not meant for production, and listens only on loopback.
start-script: '{{if not (match `^vite preview` (.Script "start"))}}{{.Inherited "start-script"}}{{end}}'
output: |
  {{with .Inherited "output"}}
  {{with match `\boutDir\s*:\s*["'](?:\.\./)?(\w[\w./-]*)["']` ($.Code "vite.config.*")}}{{$.Directory .}} {{end}}{{.}} src/dist
  {{end}}
