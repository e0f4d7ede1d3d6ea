name: VitePress
# Many apps have it only for their manual.
order: 4
when: '{{and (.Uses "vitepress") (not (.Part "start")) (or (not (.Script "build")) (match `vitepress` (.Script "build"))) (.Part "home")}}'
home: '{{with .Has ".vitepress" "*/.vitepress"}}{{dir . | $.Directory}}{{end}}'
build: '{{or (.Inherited "build") (print "vitepress build " (.Part "home"))}}'
output: '{{.Part "home"}}/.vitepress/dist'
fallback: =404
