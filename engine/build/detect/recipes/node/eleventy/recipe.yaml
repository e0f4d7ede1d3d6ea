name: Eleventy
when: '{{.Uses "@11ty/eleventy"}}'
build: '{{or (.Inherited "build") "eleventy"}}'
start: '{{if not (match `eleventy` (.Script "start"))}}{{.Part "start-script"}}{{end}}'
output: |
  {{if not (.Part "start")}}
  {{with match `(?:\boutput\s*:|setOutputDirectory\()\s*["']([\w./-]+)["']` (.Code ".eleventy.*" "eleventy.config.*")}}{{$.Directory .}} {{end}}_site dist public
  {{end}}
fallback: =404
