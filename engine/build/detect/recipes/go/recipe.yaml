name: Go
order: 10
when: '{{.Use "go.mod"}}'
example: bin/server
mains: |
  {{range .Containing `^package main\b` "*.go" "cmd/*.go" "cmd/*/*.go"}}
  {{if not (match `^//go:build ignore` ($.Read .))}}{{print "./" (dir .) | replace `^\./\.$` "."}}{{end}}
  {{end}}
packages: '{{range .Part "mains" | matches `.+`}} {{.}}{{else}}./...{{end}}'
# With a Procfile that has only workers, the program may be one.
start: |
  {{$all := .Part "mains" | matches `.+`}}
  {{if or (not $all) (gt (len .Processes) 1) (and .Processes (not (index .Processes "release")))}}
  {{else if eq (index $all 0) "."}}bin/{{match `^module\s+"?(?:\S*?/)??([\w.-]+)(?:/v\d+)?"?\s*$` (.Code "go.mod")}}
  {{else if eq (len $all) 1}}bin/{{index $all 0 | base}}
  {{end}}
build: go build -trimpath -tags timetzdata -o bin/ {{.Part "packages"}}
settings: '{{.Code "*.go" "cmd/*/*.go"}}'
port: '{{if not (.Part "settings" | match `"PORT"`)}}{{.Part "settings" | match `(?:ListenAndServe|\.Run|\.Listen|\.Start)\("(?:0\.0\.0\.0)?:(\d+)"`}}{{end}}'
