name: .NET
order: 60
when: '{{and (.Has "*.sln" "*.slnx" "*.??proj" "src/*/*.??proj") (.Part "projects" | match `.+` | .Use)}}'
programs: dotnet
version:
  tool: dotnet
  numbers: 2
  ranges:
    - {file: '*.??proj', match: &target '<TargetFrameworks?>net(?:coreapp)?(\d+\.\d)'}
    - {file: '*/*.??proj', match: *target}
    - {file: '*/*/*.??proj', match: *target}
    - {file: Directory.Build.props, match: *target}
# An image has only the newest SDK of its series, which most rules of global.json would refuse.
pinned: '{{.Code "global.json" | match `"sdk"\s*:\s*\{[^}]*"version"\s*:\s*"(\d+\.\d)`}}'
sdk: |
  {{$pinned := .Part "pinned"}}
  {{if or (gt (len $pinned) (len .Version)) (and (eq (len $pinned) (len .Version)) (gt $pinned .Version))}}{{$pinned}}{{else}}{{.Version}}{{end}}
notes: '{{if .Part "pinned"}}the newest SDK {{.Part "sdk"}} builds it, in place of the one that global.json names{{end}}'
ignore: '**/bin **/obj .vs'
settings: '{{.Code "Program.?s" "*/Program.?s" "*/*/Program.?s"}}'
# These images have a user of their own, who owns /home/app.
user: '{{.Inherited "user" | replace "/home/app" "/home/nobody"}}'
only-sqlite: '{{.Containing `(?i)npgsql|mysql` "*.??proj" "*/*.??proj" "*/*/*.??proj" | len | eq 0}}'
sqlite: '{{.Containing `(?i)\.sqlite"` "*.??proj" "*/*.??proj" "*/*/*.??proj" | len | lt 0}}'
example: dotnet bin/publish/App.dll
projects: |
  {{range or (.Containing `Sdk\.Web"` "*.??proj" "*/*.??proj" "*/*/*.??proj") (.Containing `Sdk\.Worker"|>Exe<` "*.??proj" "*/*.??proj" "*/*/*.??proj")}}
  {{if not (match `(?i)tests?[./]` .)}}{{.}}{{end}}
  {{end}}
# Each is published where Heroku has it, so that its Procfiles work.
build: |
  {{if .Has ".config/dotnet-tools.json"}}dotnet tool restore{{end}}
  {{range .Part "projects" | lines}}
  dotnet publish {{.}} --configuration Release -p:PublishDir=bin/publish/
  {{end}}
start: |
  {{$all := .Part "projects" | lines}}
  {{if eq (len $all) 1}}{{with index $all 0}}
  cd {{dir .}}/bin/publish && dotnet {{or ($.Code . | match `<AssemblyName>([\w.-]+)<`) (base . | replace `\...proj$` "")}}.dll
  {{end}}{{end}}
before-start: export ASPNETCORE_URLS="${ASPNETCORE_URLS:-http://+:$PORT}"
