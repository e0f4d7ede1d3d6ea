name: Jekyll
when: '{{and (.Part "locked" | match `^(?:jekyll|github-pages)$`) (not (.Has "config.ru")) (not .Processes)}}'
before-build: ENV JEKYLL_ENV=production LANG=C.UTF-8
build: bundle exec jekyll build --destination _site
output: _site
ignore: .bundle vendor/bundle _site .jekyll-cache
