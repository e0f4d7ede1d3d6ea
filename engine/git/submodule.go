package git

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/go-git/go-git/v5/plumbing"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model"
)

const (
	maxSubmodules  = 100
	maxConfigBytes = 256 << 10
)

var configLine = lazy.Regexp(`^\s*(?:\[([\w.-]+)\s*(".*?")?\])?\s*(?:([\w-]+)\s*=((?:"[^"]*"|[^"#;])*))?`)

// config has the values of a file in git's format, by section and key. A section is named like lfs or remote"origin".
type config map[string]map[string]string

func parseConfig(data []byte) config {
	c, section := config{"": {}}, ""
	for line := range strings.Lines(string(textfile.Unchecked(data))) {
		m := configLine().FindStringSubmatch(line)
		section = cmp.Or(strings.ToLower(m[1])+m[2], section)
		if c[section] == nil {
			c[section] = map[string]string{}
		}
		c[section][strings.ToLower(m[3])] = strings.ReplaceAll(strings.TrimSpace(m[4]), `"`, "")
	}
	return c
}

func sameServer(a, b *url.URL) bool {
	port := func(u *url.URL) string {
		return cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443", "ssh": "22"}[u.Scheme])
	}
	return a.Scheme == b.Scheme && strings.EqualFold(a.Hostname(), b.Hostname()) && port(a) == port(b)
}

// sibling returns another repository of the same server. Only this passes a login on.
func (r *Remote) sibling(path string) *Remote {
	other := *r
	other.URL = &url.URL{Scheme: r.URL.Scheme, User: r.URL.User, Host: r.URL.Host, Path: path}
	return &other
}

// resolve reads an address in one of the repository's files. The result has only the login that the address itself has.
func (r *Remote) resolve(address string) (*Remote, error) {
	if strings.HasPrefix(address, "./") || strings.HasPrefix(address, "../") {
		u := r.sibling(path.Join(r.URL.Path, address)).URL
		if !pathForm().MatchString(u.Path) {
			return nil, invalid("%.100q is no path of a repository", u.Path)
		}
		return &Remote{URL: u, Dialer: r.Dialer}, nil
	}
	token := ""
	if u, err := url.Parse(address); err == nil && u.Host != "" && u.Scheme != "ssh" {
		if password, given := u.User.Password(); given {
			token = u.User.Username() + ":" + password
		}
		if u.Scheme == "git" {
			u.Scheme = "https"
		}
		u.User = nil
		address = u.String()
	}
	other, err := Parse(address)
	if err != nil {
		return nil, err
	}
	other.Login.Token, other.Dialer = token, r.Dialer
	return other, nil
}

// waysTo lists where to look for a submodule: on r's own server with r's login, and then as a public repository.
// SSH has no anonymous access, so https takes its place. Any way is as good as another, since the commit is known by its hash.
func (r *Remote) waysTo(other *Remote) (ways []*Remote) {
	u := other.URL
	switch {
	case sameServer(r.URL, u):
		ways = append(ways, r.sibling(u.Path))
	case r.URL.Scheme != u.Scheme && strings.EqualFold(r.URL.Hostname(), u.Hostname()):
		ways = append(ways, r.sibling(path.Join("/", u.Path)))
	}
	if u.Scheme == "ssh" {
		public := &url.URL{Scheme: "https", Host: strings.TrimSuffix(u.Host, ":"+u.Port()), Path: path.Join("/", u.Path)}
		other = &Remote{URL: public, Dialer: r.Dialer}
	}
	return append(ways, other)
}

// submodule writes the commit that a module pins at a path of the checkout.
func (m *module) submodule(ctx context.Context, name string, commit plumbing.Hash) error {
	m.submodules++
	if m.submodules > maxSubmodules {
		return invalid("the commit has more than %d submodules", maxSubmodules)
	}
	sections, err := m.config(".gitmodules")
	if err != nil {
		return err
	}
	var entry map[string]string
	for _, key := range seq.SortedKeys(sections) {
		if path.Join(m.dir, sections[key]["path"]) == name {
			entry = sections[key]
		}
	}
	switch {
	case entry["update"] == "none":
		m.Say(fmt.Sprintf("Left out the submodule %q, which has update = none", name))
		return nil
	case entry["url"] == "":
		return invalid(".gitmodules has no url for it: add one, or remove it with git rm --cached")
	}
	written, err := m.remote.resolve(entry["url"])
	if err != nil {
		return fmt.Errorf("its url in .gitmodules: %w", err)
	}
	ways, advice := m.origin.waysTo(written), "if the app does not need it, give it update = none in .gitmodules"
	if m.Untrusted {
		ways, advice = ways[len(ways)-1:], "a preview gets only public submodules: "+advice
	}
	var first error
	for _, remote := range ways {
		err := m.downloadPinned(ctx, remote, commit)
		if err == nil {
			_, err = m.writeCommit(remote, name, commit)
			return err
		}
		if first == nil {
			first = fmt.Errorf("%s: %w", remote.URL, err)
		}
	}
	return fmt.Errorf("%w; %s", first, advice)
}

func (f *fetch) downloadPinned(ctx context.Context, r *Remote, commit plumbing.Hash) error {
	s, err := r.open(ctx)
	if errors.Is(err, ErrRefused) {
		return invalid("%w: it must be public, or on the repository's server and open to the same key or token", ErrRefused)
	}
	if err != nil {
		return err
	}
	if err := f.download(s, true, commit.String()); err == nil || model.CodeOf(err) == model.CodeInvalid {
		return err
	}
	// Some servers give only what a branch or tag points to, so the commit must be found in their history.
	if s, err = r.open(ctx); err != nil {
		return err
	}
	all := slices.Collect(maps.Values(s.Heads))
	for _, tag := range s.Tags {
		all = append(all, tag.Object)
	}
	if err := f.download(s, false, all...); err != nil {
		return fmt.Errorf("the server does not give commit %.7s alone, and fetching its history fails: %w", commit, err)
	}
	if f.objects[commit].kind != plumbing.CommitObject {
		return invalid("it has no commit %.7s: push that", commit)
	}
	return nil
}
