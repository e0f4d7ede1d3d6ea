name: Hugo
# A site with modules has a go.mod too.
order: 5
when: '{{and (not .Processes) (not (.Has "*.go")) (.Part "config" | .Use)}}'
config: |
  {{$old := .Containing `^\s*"?(?i:baseurl)"? *[=:]` "config.toml" "config.y*ml" "config.json" "config/_default/config.*"}}
  {{or (.Has "hugo.toml" "hugo.y*ml" "hugo.json" "config/_default/hugo.*") (and $old (.Has "content" "archetypes") (index $old 0)) ""}}
refuse: |
  {{with .Part "config" | .Code | match `^theme *[=:] *\[?["']?([\w-]+)["']?\]? *$`}}
  {{if not (or ($.Has (print "themes/" . "/*") "go.mod") ($.Part "config" | $.Code | match `(?i)themesDir`))}}
  this Hugo site lacks its theme, in themes/{{.}}: run git submodule update --init
  {{end}}
  {{end}}
version:
  known: [latest]
  tool: hugo|hugo-extended
  variable: HUGO_VERSION
  own: [{file: netlify.toml, match: 'HUGO_VERSION *= *["''](.+?)["'']'}]
# Hugo has images since 0.136.
tag: '{{if eq .Version "latest"}}latest{{else if match `^0\.(?:\d\d|1[0-2]\d|13[0-5])\b` .Version}}v0.136.5{{else}}v{{.Version}}{{end}}'
notes: '{{if ne (.Part "tag" | replace "^v" "") .Version}}Warning: there is no image of that Hugo, so {{.Part "tag"}} is used{{end}}'
ignore: public resources/_gen .hugo_build.lock
entry: '{{.Part "config"}}'
served: static
# The address of Hugo's template, or of another platform, would lead visitors elsewhere.
build: hugo --minify --destination public{{if .Part "config" | .Code | match `(?i)baseurl.*(?://example\.(?:org|com)|onrender\.com|herokuapp\.com|(?:netlify|vercel|railway)\.app|(?:pages|fly)\.dev|github\.io)`}} --baseURL /{{end}}
output: public
