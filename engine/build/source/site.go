package source

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model/apps"
)

// sniffBytes is how much of a file is read to tell what it is.
const sniffBytes = 64 << 10

const archives = `tar|tgz|gz|bz2|xz|zst|zip|7z|rar`

var (
	forBrowsers = lazy.Regexp(`(?i)\.(html?|css|[cm]?js|map|wasm|svg|png|jpe?g|gif|webp|avif|ico|woff2?|[ot]tf|pdf|mp[34]|webm|ogg)$`)
	// buildInput matches the settings and generated code that a build reads, and that git often ignores.
	buildInput = lazy.Regexp(`^\.|\.([cm]?[jt]sx?|json|s?css)$`)
	keyName    = lazy.Regexp(`(?i)\.(key|p12|pfx|der|jks|keystore|ppk|kdbx|env)$|\.(tfstate|tfvars)\b|accesskeys|^(id_(rsa|dsa|ecdsa|ed25519)|web\.config)$|` +
		`^(env|(ht|client_)?(` + apps.SecretNouns + `)s?|kubeconfig|s?ftp-config|(docker-)?compose)([._-].*)?$`)
	keyText  = lazy.Regexp(`PRIVATE KEY( BLOCK)?-----(\s|\\[nr])+([\w+/]{40}|Proc-Type:|Version:|Comment:)|AGE-SECRET-KEY-1`)
	dumpName = lazy.Regexp(`(?i)\.(sql|dump|dmp|sqlite3?|db|mdb|rdb|bson|bak|backup|old|orig|save|swp|log)(-wal|-shm)?(\.(\d+|` + archives + `))*$|` +
		`[~#]$|(^|/)(error_log|nohup\.out)$|(backup|dump).*\.(` + archives + `)$`)
	dumpText    = lazy.Regexp(`\A(SQLite format 3|PGDMP|REDIS0|(--\s+)*-- (PostgreSQL database|MySQL|MariaDB) dump)`)
	programName = lazy.Regexp(`(?i)\.(pyc?|rb|go|java|cs|rs|pl|exs?|inc)$|\.php[._-]|^(rake|cap|vagrant|guard|jenkins|make)file$`)
	programText = lazy.Regexp(`\A\s*<\?php`)
	// function matches the code of a hosting service's serverless functions, if its path is one of theirs.
	function = lazy.Regexp(`(?m)^(api|(netlify/|supabase/)?(edge-)?functions)/.*\n(?s:.*)` +
		`(exports\.handler|module\.exports *=.*\breq|export (const|(async )?function) (handler|onRequest\w*|GET|POST)\b|export default.*\breq)`)
	serverName = lazy.Regexp(`(?i)\.(php\d?|phtml|aspx?|cshtml|jsp|cgi)$|^((server|app|[aw]sgi|manage)\.py|(server|app)\.rb|config\.ru)$`)
	scriptName = lazy.Regexp(`(?i)\.([cm]?js|ts|py)$`)
	serverText = lazy.Regexp(`(?m)^\s*(from|import) (flask|fastapi|django|bottle|aiohttp|tornado|http\.server|socketserver)\b|` +
		`^\s*((const|let|var) .{1,80}= *require\(|import .{1,80} from )["'](express|koa|fastify|hono|@hapi/hapi)["']|` +
		`^.{0,80}\b((Deno|Bun)\.serve|https?(["']\))?\.createServer)\(|^\s*(import|const) \{.{0,40}\bcreateServer\b`)
)

// Site says that a context becomes a static site, and so must have only what is meant for everybody.
type Site struct {
	// Entry is the file that the site cannot do without. A pattern of git's that ignores it marks generated files, and does not count.
	Entry string
	// Served are the directories whose files are published as they are.
	Served []string
	// Committed is set if the files are those of a commit, of which git ignores none.
	Committed bool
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
	// tracked has the paths in git's index, with their directories. generated is set if git ignores Entry.
	tracked   map[string]bool
	generated bool
	// page is the beginning of Entry.
	page []byte
}

func newSiteScanner(dir string, site *Site) (*siteScanner, error) {
	if site == nil {
		return nil, nil
	}
	above, patterns, err := patternsAbove(dir)
	s := &siteScanner{Site: *site, dir: dir, above: above, git: []gitPatterns{patterns}, tracked: trackedFiles(dir, len(above))}
	if text, mode, err := sniff(filepath.Join(dir, site.Entry)); err == nil {
		s.page, s.open = text, mode&0o004 != 0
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
			patterns, s.generated = slices.Concat(patterns[:i], patterns[i+1:]), true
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

// ErrServerCode is in the error of a Scan of a static site that has the code of a server.
var ErrServerCode = errors.New("the code of a server")

// withhold returns why a file stays out of the site, or "". It fails for the code of a server, without which the site would not work.
func (s *siteScanner) withhold(name string, d fs.DirEntry) (why string, err error) {
	if s == nil {
		return "", nil
	}
	at := slices.IndexFunc(s.Served, func(dir string) bool { return within(name, dir) })
	isInput := at < 0 && (within(name, "src") && d.IsDir() || !d.IsDir() && buildInput().MatchString(d.Name()))
	isOutput := at >= 0 && s.generated && (d.IsDir() || forBrowsers().MatchString(name))
	switch {
	case !isInput && !isOutput && s.ignores(name, d.IsDir()):
		return "git ignores it", nil
	case at < 0 || isHidden(name):
		return "", nil
	case d.Type() == fs.ModeSymlink:
		return s.judgeLink(name, s.Served[at])
	case d.IsDir():
		info, err := d.Info()
		if err == nil && s.open && info.Mode()&0o055 == 0 && !within(s.Entry, name) {
			return "only its owner may read it", nil
		}
		return "", err
	}
	return s.judgeFile(name, s.Served[at])
}

// ignores reports whether git ignores a path, for its own sake or that of a directory.
func (s *siteScanner) ignores(name string, isDir bool) bool {
	names := s.inRepository(name)
	if s.Committed || s.tracked[strings.Join(names, "/")] {
		return false
	}
	for n := len(s.above) + 1; n <= len(names); n++ {
		if s.git[len(s.git)-1].excluding(names[:n], isDir || n < len(names)) >= 0 {
			return true
		}
	}
	return false
}

// isHidden reports whether the web server hides a path.
func isHidden(name string) bool {
	return strings.Contains(strings.ReplaceAll("/"+name+"/", "/.well-known/", "/"), "/.")
}

// judgeLink lets a link lead only to what is judged under its own name.
func (s *siteScanner) judgeLink(name, served string) (why string, err error) {
	target, err := os.Readlink(filepath.Join(s.dir, name))
	if to := path.Join(path.Dir(name), filepath.ToSlash(target)); filepath.IsAbs(target) || to != "." && isHidden(to) || !within(to, served) {
		return "a link that leaves the site", err
	}
	return "", err
}

func (s *siteScanner) judgeFile(name, served string) (why string, err error) {
	base := path.Base(name)
	if forBrowsers().MatchString(base) && !scriptName().MatchString(base) {
		return "", nil
	}
	text, mode, err := sniff(filepath.Join(s.dir, name))
	address := strings.TrimPrefix(name, served+"/")
	linked := slices.ContainsFunc([]string{`"`, `'`, `"/`, `"./`}, func(before string) bool {
		return bytes.Contains(s.page, []byte(before+address+before[:1]))
	})
	isServer := scriptName().MatchString(base) && (serverText().Match(text) || function().MatchString(name+"\n"+string(text)))
	switch {
	case err != nil:
		return "", err
	case isServer || serverName().MatchString(base) && !(linked && path.Ext(base) == ".py"): // browsers run Python too
		return "", fmt.Errorf("this looks like a static site, but %s is %w, which would be published and not run. To run it, "+
			"add a Dockerfile, or a Procfile and the file that lists its packages. "+
			"Otherwise add the line %[1]s to .dockerignore, or !%[1]s to publish it", name, ErrServerCode)
	case keyName().MatchString(base) && !forBrowsers().MatchString(base) && !linked || keyText().Match(text):
		return "it may hold secrets", nil
	case programText().Match(text):
		return "source code", nil
	case linked || forBrowsers().MatchString(base):
	case dumpName().MatchString(name) || dumpText().Match(text):
		return "a dump or backup", nil
	case programName().MatchString(base):
		return "source code", nil
	case s.open && mode&0o044 == 0:
		return "only its owner may read it", nil
	}
	return "", nil
}

func sniff(file string) (text []byte, mode fs.FileMode, err error) {
	f, err := confine.Open(file)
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
