package source

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/subpath"
)

// sniffBytes is how much of a file is read to tell what it is.
const sniffBytes = 64 << 10

var (
	forBrowsers = lazy.Regexp(`(?i)\.(html?|css|[cm]?js|map|wasm|svg|png|jpe?g|gif|webp|avif|ico|woff2?|[ot]tf|pdf|mp[34]|webm|ogg)$`)
	keyName     = lazy.Regexp(`(?i)\.(key|p12|pfx|jks|keystore|ppk|kdbx|env|tfstate|tfvars)$|^(id_(rsa|dsa|ecdsa|ed25519)|htpasswd|kubeconfig)$|` +
		`^(secrets?|credentials|(docker-)?compose(\.\w+)?)\.(json|ya?ml|toml|txt)$`)
	keyText  = lazy.Regexp(`PRIVATE KEY( BLOCK)?-----(\s|\\[nr])+([\w+/]{40}|Proc-Type:|Version:|Comment:)|AGE-SECRET-KEY-1`)
	dumpName = lazy.Regexp(`(?i)\.(sql|dump|dmp|sqlite3?|db|rdb|bson|bak|old|orig|swp|log)(\.(gz|bz2|xz|zst|zip))?$|~$|` +
		`^(backup|dump).*\.(tar|tgz|gz|zip)$`)
	dumpText    = lazy.Regexp(`\A(SQLite format 3|PGDMP|REDIS0|(--\s+)*-- (PostgreSQL database|MySQL|MariaDB) dump)`)
	programName = lazy.Regexp(`(?i)\.(pyc?|rb|go|java|cs|rs|pl|exs?|inc)$`)
	serverName  = lazy.Regexp(`(?i)\.(php\d?|phtml|aspx?|cshtml|jsp|cgi)$|^((server|app|[aw]sgi|manage)\.py|(server|app)\.rb|config\.ru)$`)
	scriptName  = lazy.Regexp(`(?i)\.([cm]?js|ts|py)$`)
	serverText  = lazy.Regexp(`(?m)^\s*(from|import) (flask|fastapi|django|bottle|aiohttp|tornado|http\.server|socketserver)\b|` +
		`^\s*((const|let|var) .{1,80}= *require\(|import .{1,80} from )["'](express|koa|fastify|hono|@hapi/hapi)["']|` +
		`^.{0,80}\b((Deno|Bun)\.serve|https?(["']\))?\.createServer)\(|^\s*(import|const) \{.{0,40}\bcreateServer\b`)
)

// Site says that a context becomes a static site, and so must have only what is meant for everybody.
type Site struct {
	// Entry is the file that the site cannot do without. A pattern of git's that ignores it marks generated files, and does not count.
	Entry string
	// Served are the directories whose files are published as they are.
	Served []string
}

// siteScanner judges the files of a Site. All methods accept nil.
type siteScanner struct {
	Site
	dir string
	// above is the path of dir in its repository.
	above []string
	// git has the patterns of each directory that is being read, the deepest last.
	git []gitPatterns
	// open is set if everybody may read Entry, so that another mode is no accident of the umask.
	open bool
}

func newSiteScanner(dir string, site *Site) (*siteScanner, error) {
	if site == nil {
		return nil, nil
	}
	above, patterns, err := patternsAbove(dir)
	s := &siteScanner{Site: *site, dir: dir, above: above, git: []gitPatterns{patterns}}
	if info, err := os.Stat(filepath.Join(dir, site.Entry)); err == nil {
		s.open = info.Mode()&0o004 != 0
	}
	return s, err
}

func (s *siteScanner) inRepository(name string) []string {
	if name == "." {
		return s.above
	}
	return slices.Concat(s.above, strings.Split(name, "/"))
}

// enter reads the .gitignore of a directory. Unless it fails, leave must follow.
func (s *siteScanner) enter(dir string) error {
	if s == nil {
		return nil
	}
	patterns, err := s.git[len(s.git)-1].with(filepath.Join(s.dir, dir, ".gitignore"), len(s.inRepository(dir)))
	entry := s.inRepository(s.Entry)
	for n := 1; n <= len(entry) && within(s.Entry, dir); {
		if i := patterns.excluding(entry[:n], n < len(entry)); i >= 0 {
			patterns = slices.Concat(patterns[:i], patterns[i+1:])
		} else {
			n++
		}
	}
	s.git = append(s.git, patterns)
	return err
}

func (s *siteScanner) leave() {
	if s != nil {
		s.git = s.git[:len(s.git)-1]
	}
}

func (s *siteScanner) patterns() int {
	if s == nil {
		return 0
	}
	return len(s.git[len(s.git)-1])
}

// withhold returns why a file stays out of the site, or "". It fails for the code of a server, without which the site would not work.
func (s *siteScanner) withhold(name string, d fs.DirEntry) (why string, err error) {
	if s == nil {
		return "", nil
	}
	if s.git[len(s.git)-1].excluding(s.inRepository(name), d.IsDir()) >= 0 {
		return "git ignores it", nil
	}
	hidden := strings.Contains(strings.ReplaceAll("/"+name, "/.well-known/", "/"), "/.") // from the web server
	if hidden || !d.Type().IsRegular() || !slices.ContainsFunc(s.Served, func(dir string) bool { return within(name, dir) }) {
		return "", nil
	}
	base := path.Base(name)
	if forBrowsers().MatchString(base) && !scriptName().MatchString(base) {
		return "", nil
	}
	text, mode, err := sniff(filepath.Join(s.dir, name))
	switch {
	case err != nil:
		return "", err
	case serverName().MatchString(base) || scriptName().MatchString(base) && serverText().Match(text):
		return "", fmt.Errorf("this looks like a static site, but %s is the code of a server, which would be published and not run. To run it, "+
			"add a Dockerfile, or a Procfile and the file that lists its packages. "+
			"Otherwise add the line %[1]s to .dockerignore, or !%[1]s to publish it", name)
	case keyName().MatchString(base) || keyText().Match(text):
		return "it may hold secrets", nil
	case dumpName().MatchString(base) || dumpText().Match(text):
		return "a dump or backup", nil
	case programName().MatchString(base):
		return "source code", nil
	case s.open && mode&0o044 == 0 && !forBrowsers().MatchString(base):
		return "only its owner may read it", nil
	}
	return "", nil
}

func sniff(file string) (text []byte, mode fs.FileMode, err error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, 0, err
	}
	text, err = io.ReadAll(io.LimitReader(f, sniffBytes))
	return text, info.Mode(), err
}

func within(name, dir string) bool { return dir == "." || subpath.Within(name, dir) }
