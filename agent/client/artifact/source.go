package artifact

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/watchdog"
)

// source is an address of the form [kind::]URL[//subdirectory][?options].
type source struct {
	request
	kind    string   // http, git or file
	url     *url.URL // without subdirectory and options
	subdir  string
	options map[string]string
	scp     bool // written as user@host:path, with the path relative to the user's home directory
}

var (
	forcedKind = lazy.Regexp(`^([a-z0-9]+)::(.*)$`)
	scpAddress = lazy.Regexp(`^(\w[\w.-]*@[\w.-]+):(.*)$`)
	gitHosting = lazy.Regexp(`^((?:github\.com|gitlab\.com|bitbucket\.org)/[^/?]+/[^/?]+)/*([^?]*)(.*)$`)
	userInfo   = lazy.Regexp(`://.*@`)
)

// Shown returns a source URL without its credentials and query, for use in messages.
func Shown(source string) string {
	source, _, _ = strings.Cut(source, "?")
	return userInfo().ReplaceAllString(source, "://")
}

func parse(o request) (*source, error) {
	s, text := &source{request: o, options: map[string]string{}}, strings.TrimSpace(o.Artifact.GetterSource)
	if m := forcedKind().FindStringSubmatch(text); m != nil {
		s.kind, text = m[1], m[2]
	}
	if m := scpAddress().FindStringSubmatch(text); m != nil {
		s.kind = "git"
		s.scp = !strings.HasPrefix(m[2], "/")
		text = "ssh://" + m[1] + "/" + strings.TrimPrefix(m[2], "/")
	} else if m := gitHosting().FindStringSubmatch(text); m != nil {
		s.kind = "git"
		text = "https://" + m[1] + "//" + m[2] + m[3]
	} else if strings.HasPrefix(text, "/") {
		text = "file://" + text
	}
	var err error
	if s.url, err = url.Parse(text); err != nil {
		return nil, errors.New("the source is not a valid URL")
	}
	if s.kind = cmp.Or(s.kind, s.url.Scheme); s.kind == "https" {
		s.kind = "http"
	}
	if s.url.Scheme == "" || s.kind != "http" && s.kind != "git" && s.kind != "file" {
		return nil, errors.New("a source begins with https://, http://, git:: or file://")
	}
	if err := s.cutSubdir(); err != nil {
		return nil, err
	}
	return s, s.readOptions()
}

// cutSubdir splits the subdirectory off at "//". It works on the escaped path, so that %2F is preserved in the
// request and %2F%2F does not start a subdirectory.
func (s *source) cutSubdir() (err error) {
	before, after, ok := strings.Cut(cmp.Or(s.url.RawPath, s.url.EscapedPath()), "//")
	if !ok {
		return nil
	}
	s.url.RawPath = before
	if s.url.Path, err = url.PathUnescape(before); err == nil {
		s.subdir, err = url.PathUnescape(after)
	}
	if err != nil {
		return errors.New("the source is not a valid URL")
	}
	if s.subdir != "" && !filepath.IsLocal(s.subdir) {
		return fmt.Errorf("the subdirectory %q leads out of the source", s.subdir)
	}
	return nil
}

// readOptions removes the fetcher's own options from the query. The rest is preserved byte for byte, since it may
// be signed.
func (s *source) readOptions() error {
	ours := []string{"archive", "checksum", "filename"}
	if s.kind == "git" {
		ours = []string{"ref", "depth", "sshkey"}
	}
	block := url.Values{}
	for name, value := range s.Artifact.GetterOptions {
		block.Set(name, value)
	}
	var rest []string
	for pair := range strings.SplitSeq(s.url.RawQuery+"&"+block.Encode(), "&") {
		var err error
		switch name, value, _ := strings.Cut(pair, "="); {
		case pair == "":
		case slices.Contains(ours, name):
			if s.options[name], err = url.QueryUnescape(value); err != nil {
				return fmt.Errorf("the option %s is not validly escaped", name)
			}
		case s.kind == "http":
			rest = append(rest, pair)
		default:
			return fmt.Errorf("a %s source has no option %q: it has %s", s.kind, name, strings.Join(ours, ", "))
		}
	}
	s.url.RawQuery = strings.Join(rest, "&")
	return nil
}

// fetch downloads, verifies and unpacks the source into the tree directory.
func (s *source) fetch() error {
	if s.kind == "git" {
		return s.clone()
	}
	check, err := s.checksum()
	if err != nil {
		return err
	}
	in, err := s.open(s.url)
	if err != nil {
		return err
	}
	defer in.Close()
	// A download has no file mode. Make it executable, because it is often the task's command.
	mode := os.FileMode(0o755)
	if f, ok := in.(*os.File); ok {
		info, err := f.Stat()
		switch {
		case err != nil:
			return err
		case info.IsDir() && check.want == "":
			return os.CopyFS(tree, os.DirFS(f.Name()))
		case !info.Mode().IsRegular():
			return errors.New("it is not a regular file")
		}
		mode = info.Mode().Perm() | 0o644
	}
	f, err := os.OpenFile(download, os.O_RDWR|os.O_CREATE|os.O_TRUNC, mode)
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := io.Copy(io.MultiWriter(f, check), s.downloadBudget().of(in))
	if err != nil {
		return err
	}
	if err := check.verify(); err != nil {
		return err
	}
	// Limit memory, because a header of a few bytes can make a decompressor allocate gigabytes.
	err = watchdog.WithinMemory(func() error { return s.unpack(io.NewSectionReader(f, 0, size), mode) })
	if errors.Is(err, watchdog.ErrMemory) {
		return fmt.Errorf("cannot unpack it: %w; compress it with a smaller window or dictionary", err)
	}
	return err
}

// name returns the name of the fetched file.
func (s *source) name() string {
	if name := path.Base(cmp.Or(s.options["filename"], s.url.Path)); name != "." && filepath.IsLocal(name) {
		return name
	}
	return "index.html"
}

func (s *source) open(u *url.URL) (io.ReadCloser, error) {
	if u.Scheme != "file" {
		return s.get(u)
	}
	root, rel, err := s.local(u)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return root.OpenFile(rel, os.O_RDONLY|syscall.O_NONBLOCK, 0)
}

// local resolves a path on the node, and checks that it is below a directory that the operator lets jobs copy from.
func (s *source) local(u *url.URL) (*os.Root, string, error) {
	if u.Host != "" && u.Host != "localhost" {
		return nil, "", errors.New("a file source needs an absolute path, such as file:///srv/app.tar")
	}
	real, err := filepath.EvalSymlinks(u.Path)
	if err != nil {
		real = u.Path // let open report the error later, and only for an allowed path
	}
	for _, dir := range s.Config.LocalPaths {
		if dir, err := filepath.EvalSymlinks(dir); err == nil {
			if rel, err := filepath.Rel(dir, real); err == nil && filepath.IsLocal(rel) {
				root, err := os.OpenRoot(dir)
				return root, rel, err
			}
		}
	}
	return nil, "", fmt.Errorf("jobs may not copy this path of the node: allow it with client { artifact { local_paths = [%q] } }", path.Dir(u.Path))
}
