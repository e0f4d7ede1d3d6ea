name: Go
order: 10
when: '{{.Use "go.mod" "go.work"}}'
example: |
  {{range .Part "mains" | matches `^\./(?:.*/)?(.+)`}}
  bin/{{.}}
  {{else}}bin/server{{end}}
mains: |
  {{$main := `^package main\b`}}
  {{range or (.Containing $main "*.go" "cmd/*.go" "cmd/*/*.go") (.Containing $main "*/*.go" "*/*/*.go" "*/cmd/*/*.go")}}
  {{if not (or (match `^//go:build (?:ignore|tools)` ($.Read .)) (match `^(?:_|(?:examples?|tools|scripts|hack|testdata)/)` .))}}
  {{print "./" (dir .) | replace `^\./\.$` "."}}
  {{end}}
  {{end}}
packages: |
  {{$named := .Read "go.mod" | match `^// *\+heroku install +([\w./ -]+)$`}}
  {{with $named}}{{.}}{{else}}{{range .Part "mains" | matches `.+`}} {{.}}{{else}}./...{{end}}{{end}}
# With a Procfile that has only workers, the program may be one.
start: |
  {{$all := .Part "mains" | matches `.+`}}
  {{if or (not $all) (gt (len .Processes) 1) (and .Processes (not (index .Processes "release")))}}
  {{else if or (eq (index $all 0) ".") (eq (len $all) 1)}}{{$dir := index $all 0}}
  bin/{{or (print $dir "/go.mod" | replace `^\./` "" | .Code | match `^module\s+"?(?:\S*?/)??([\w.-]+)(?:/v\d+)?"?\s*$`) (base $dir)}}
  {{end}}
build: go build -trimpath -tags timetzdata -o bin/ {{.Part "packages"}}
settings: '{{.Code "*.go" "cmd/*/*.go" "*/main.go"}}'
port: '{{if not (.Part "settings" | match `"PORT"`)}}{{.Part "settings" | match `(?:ListenAndServe|\.Run|\.Listen|\.Start)\("(?:0\.0\.0\.0)?:(\d+)"`}}{{end}}'
