name: Jekyll
when: '{{and (.Part "locked" | match `^(?:jekyll|github-pages)$`) (not (.Has "config.ru")) (not .Processes)}}'
# Ruby 3.4 loads csv and base64 only if the bundle has them, and Jekyll names both only since 4.4. github-pages has Jekyll 3.
preferred-version: |
  {{$version := or (.Read "Gemfile.lock" | match `^    jekyll \((\d+\.\d+)`) (.Code "Gemfile" | match `gem[ (]+["']jekyll["'], *["'][~>= ]*(\d+\.?\d*)`)}}
  {{if or (.Uses "github-pages") (match `^(?:[1-3]\b|4\.[0-3]$)` $version)}}3.3{{end}}
# The build has no git remote, from which github-pages would take the name.
notes: |
  {{if and (.Uses "github-pages") (not (.Code "_config.yml" | match `^repository:`))}}
  if the build ends with "No repo name found", add repository: OWNER/NAME to _config.yml
  {{end}}
before-build: ENV JEKYLL_ENV=production LANG=C.UTF-8
build: bundle exec jekyll build --destination _site
output: _site
ignore: .bundle vendor/bundle _site .jekyll-cache
