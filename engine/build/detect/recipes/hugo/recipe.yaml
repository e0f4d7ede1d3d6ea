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
  tool: hugo|hugo-extended
  variable: HUGO_VERSION
  own: [{file: netlify.toml, match: 'HUGO_VERSION *= *["''](.+?)["'']'}]
# A site that names no version gets one of the last that had what its templates use.
preferred-version: |
  {{$templates := .Code "layouts/*/*.html" "layouts/*.html" "themes/*/layouts/*/*.html" "themes/*/layouts/*.html" "themes/*/layouts/*/*/*.html"}}
  {{if match `\{\{[^}]*(?:\.Hugo\.|\.RSSLink\b)` $templates}}0.92.2
  {{else if match `[Ss]ite\.(?:DisqusShortname|GoogleAnalytics|IsServer|Author|Social)\b|google_analytics_async|resources\.ToCSS|\bgetJSON\b` $templates}}0.123.8
  {{end}}
# Hugo has images since 0.136. Earlier releases are archives, whose names changed with 0.103.
archive: |
  {{if match `^0\.(?:\d\d|1[0-2]\d|13[0-5])\b` .Version}}
  {{$version := .Version | replace `^0\.\d+$` "$0.0"}}
  v{{$version}}/hugo_extended_{{$version}}_{{if match `^0\.(?:\d\d|10[0-2])\.` $version}}Linux-64bit{{else}}linux-$TARGETARCH{{end}}.tar.gz
  {{end}}
ignore: public resources/_gen .hugo_build.lock
entry: '{{.Part "config"}}'
served: static
# The address of Hugo's template, or of another platform, would lead visitors elsewhere.
build: hugo --minify --destination public{{if .Part "config" | .Code | match `(?i)baseurl.*(?://example\.(?:org|com)|onrender\.com|herokuapp\.com|(?:netlify|vercel|railway)\.app|(?:pages|fly)\.dev|github\.io)`}} --baseURL /{{end}}
output: public
