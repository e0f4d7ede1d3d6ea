name: Static site
order: 100
when: '{{and (not .Processes) (.Part "entry" | .Use)}}'
entry: '{{with .ChosenOutput}}{{.}}/index.html{{else}}{{.Has "index.html" "public/index.html" "dist/index.html" "_site/index.html"}}{{end}}'
output: '{{.Part "entry" | dir}}'
served: '{{.Part "output"}}'
refuse: |
  {{if .Options.Build}}-build needs the tools of a language, and this directory has only a static site: add a package.json or a Dockerfile
  {{else if or (.Part "entry" | .Read | match `\A---\r?\n`) (and (eq (.Part "output") ".") (.Has "_layouts" "_posts" "_drafts"))}}
  this is the source of a site that must be built first, and it would be published with its drafts. For Jekyll, add a Gemfile with gem "jekyll"
  {{end}}

# A file counts as hashed only if its name or its directory leaves no doubt, because browsers never ask for it again.
server: |
  FROM nginx:stable-alpine
  {{.Part "user"}}
  COPY <<'END' /etc/nginx/site.conf
  daemon off;
  pid /tmp/nginx.pid;
  events {}
  http {
    include /etc/nginx/mime.types;
    types { text/javascript mjs; }
    default_type application/octet-stream;
    access_log off;
    client_body_temp_path /tmp/client_body;
    proxy_temp_path /tmp/proxy;
    fastcgi_temp_path /tmp/fastcgi;
    uwsgi_temp_path /tmp/uwsgi;
    scgi_temp_path /tmp/scgi;
    absolute_redirect off;
    gzip on;
    gzip_vary on;
    gzip_proxied any;
    gzip_types text/plain text/css text/xml text/javascript application/javascript application/json application/wasm image/svg+xml;
    map $uri $caching {
      default no-cache;
      "~^/(_astro/|_next/static/|_nuxt/(?!builds/)|_app/immutable/)" "max-age=31536000, immutable";
      "~[.-](?=\d*[a-f])(?=[a-f]*\d)[0-9a-f]{8,}(\.chunk)?\.(m?js|css|woff2?)$" "max-age=31536000, immutable";
      "~^/(assets/[^/]+|main|chunk|polyfills|styles)-(?=.+[A-Z].*[A-Z0-9_])[\w-]{8}\.(m?js|css)$" "max-age=31536000, immutable";
    }
    server {
      listen PORT;
      root /site;
      add_header Cache-Control $caching;
      error_page 404 /404.html;
      location ~ /\.(?!well-known/) { return 404; }
      location = /404.html { log_not_found off; }
      location / { try_files $uri $uri.html $uri/ FALLBACK; }
    }
  }
  END
  ENV PORT=8080
  EXPOSE 8080
  CMD ["/bin/sh","-c","sed s/PORT/$PORT/ /etc/nginx/site.conf >/tmp/nginx.conf && exec nginx -e stderr -c /tmp/nginx.conf"]
