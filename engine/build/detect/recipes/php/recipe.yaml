name: PHP
order: 40
when: '{{.Use "composer.json" "index.php" "public/index.php"}}'
programs: php|\S*heroku-php-\w+
version:
  tool: php
  numbers: 2
  own: [{file: .php-version}]
  ranges: [{file: composer.json, keys: [require, php], pessimistic: true}]
# The last images of these versions have Debian 11 or older.
has-old-debian: '{{match `^(?:[57]\b|8\.0$)` .Version}}'
dependencies: '{{.Value "composer.json" "require"}}'
ignore: '{{if .Has "composer.json"}}vendor auth.json{{end}}'
# The directories of repositories inside the project, and the patches that a plugin applies.
local-packages: |
  {{range .Read "composer.json" | matches `"url": *"(?:\./)?(\w[\w-]*(?:/[\w*][\w.-]*)*)/?"`}} {{replace `/\*.*` "" .}}{{end}}
  {{- range .Files "patches" "patches.lock.json" "composer.patches.json"}} {{.}}{{end}}
example: php worker.php
has-assets: '{{or (.Script "build") (.Script "production")}}'
build: '{{if .Part "has-assets"}}{{.Manager}} run {{if .Script "build"}}build{{else}}production{{end}}{{end}}'
root: |
  {{$heroku := match `heroku-php-\w+(?: +-\w +\S+)* +/?([\w./-]+)\s*$` .Web}}
  {{$index := .Has "public/index.php" "web/index.php" "index.php" "public_html/index.php" "www/index.php" "htdocs/index.php" "webroot/index.php"}}
  {{or $heroku (and $index (dir $index)) | .Directory}}
start: '{{if .Part "root"}}serve-php{{end}}'
replace: '\S*heroku-php-\w+[^;&|]* => serve-php'
public-types: php|html?|css|m?js|map|wasm|svg|png|jpe?g|gif|webp|avif|ico|woff2?|[ot]tf|eot|pdf|mp[34]|webm|ogg|webmanifest
notes: |
  {{with .Part "unknown"}}Warning: Composer will miss these extensions, unless you add them to the Dockerfile of steppe build -print: {{.}}{{end}}
  {{with match `heroku-php-.* -[CcFi] +(\S+)` .Web}}Warning: {{.}} is not used, because Apache serves the app with its .htaccess{{end}}
  {{if eq (.Part "root") "."}}only pages, scripts, styles, fonts and media are served; in a directory named public, all files would be{{end}}

# The image lacks these extensions. Plain PHP seldom declares the drivers of its database.
drivers: '{{.Code "*.php" "*/*.php" | replace `["''](mysql|pgsql):` " pdo_$1 " | replace `\bpg_connect` " pgsql " | matches `\b(mysqli|pdo_mysql|pdo_pgsql|pgsql)`}}'
wanted: |
  {{$locked := replace `"(?:require-dev|suggest|provide|replace|conflict)": *\{[^}]*\}|"packages-dev"(?s:.*)` "" (.Read "composer.lock")}}
  {{.Part "drivers"}} {{print (.Part "dependencies") $locked | lower | matches `(?:^|")ext-(\w+)`}}
bundled: bcmath|bz2|calendar|exif|ftp|gd|gettext|gmp|intl|ldap|mysqli|pcntl|pdo_mysql|pdo_pgsql|pgsql|shmop|soap|sockets|sysvmsg|sysvsem|sysvshm|tidy|xsl|zip
separate: apcu|igbinary|imagick|memcached|mongodb|redis|yaml
built-in: |
  ctype|curl|date|dom|fileinfo|filter|hash|iconv|json|libxml|mbstring|mysqlnd|openssl|pcre|pdo|pdo_sqlite|phar|posix|random|readline|reflection|session|
  {{- ""}}simplexml|sodium|spl|sqlite3|standard|tokenizer|xml|xmlreader|xmlwriter|zend|zlib
extensions: '{{range .Part "wanted" | matches (print `\b(?:` (.Part "bundled") `)\b`)}} {{.}}{{end}}'
pecl: '{{range .Part "wanted" | matches (print `\b(?:` (.Part "separate") `)\b`)}} {{.}}{{end}}'
# A refusal would also keep the Dockerfile from being printed, which is the remedy.
unknown: |
  {{range .Part "wanted" | replace (print `\b(?:` (.Part "bundled") "|" (.Part "separate") "|" (.Part "built-in") `)\b`) "" | matches `\w+`}} {{.}}{{end}}
# PHP 7.4 renamed these options, and Debian 11 the package of FreeType.
gd-options: '{{$dir := ""}}{{if match `^(?:5|7\.[0-3])\b` .Version}}{{$dir = "-dir"}}{{end}}--with-jpeg{{$dir}} --with-webp{{$dir}} --with-freetype{{$dir}}'
freetype: '{{if .Part "has-old-debian"}}libfreetype6-dev{{else}}libfreetype-dev{{end}}'
libraries: |
  {{if .Has "composer.json"}}unzip git{{end}}
  {{- range print (.Part "extensions") " " (.Part "pecl") | fields}}
    {{- if match "pgsql" .}} libpq-dev{{else if eq . "gd"}} libpng-dev libjpeg-dev libwebp-dev {{$.Part "freetype"}}{{else if eq . "intl"}} libicu-dev
    {{- else if eq . "soap"}} libxml2-dev{{else if eq . "xsl"}} libxslt1-dev{{else if match "^(?:bz2|gmp|ldap|tidy|yaml|zip)$" .}} lib{{.}}-dev
    {{- else if eq . "imagick"}} libmagickwand-dev{{else if eq . "mongodb"}} libssl-dev{{else if eq . "memcached"}} libmemcached-dev libssl-dev zlib1g-dev{{end}}
  {{- end}}
