package git

import (
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cgi"
	"os"
	"os/exec"
	"path"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/steppe-project/steppe/internal/seq"
)

// forge serves the repositories of a directory to the holder of a token, and to anybody on a second server, which also has the files of LFS.
type forge struct {
	*testing.T
	dir             string
	private, public *Remote
}

const forgeScript = `top=$PWD; mkdir -p store
	new() { git init -qb trunk "$top/$1"; cd "$top/$1"; }
	save() { git add .; git -c user.name=t -c user.email=t@example.com commit -qm Subject; }
	pin() { git clone -q "$top/$1" "$2"; git config -f .gitmodules "submodule.$1.path" "$2"; git config -f .gitmodules "submodule.$1.url" "$3"; }
	large() { sum=$(echo $2 | sha256sum | cut -c-64); echo $2 >"$top/store/$sum"
		printf '` + lfsPointer + `v1\noid sha256:%s\nsize %s\n' $sum ${3:-$((${#2} + 1))} >$1; }
	`

func newForge(t *testing.T, script string) *forge {
	f := &forge{T: t, dir: t.TempDir()}
	backend := &cgi.Handler{Path: "/usr/bin/env", Args: []string{"git", "http-backend"}, Env: []string{"GIT_PROJECT_ROOT=" + f.dir, "GIT_HTTP_EXPORT_ALL=1"}}
	handle := func(w http.ResponseWriter, r *http.Request) {
		private := r.Host == f.private.URL.Host
		switch _, token, _ := r.BasicAuth(); {
		case !private && token != "":
			t.Errorf("another server has got the token for %s", r.URL)
		case private && token != "secret":
			w.WriteHeader(http.StatusUnauthorized)
		case strings.HasSuffix(r.URL.Path, ".git/info/lfs/objects/batch"):
			var batch struct{ Objects []map[string]any }
			_ = json.NewDecoder(r.Body).Decode(&batch)
			for _, o := range batch.Objects {
				o["actions"] = map[string]link{"download": {Href: fmt.Sprintf("http://%s/store/%s?secret", r.Host, o["oid"])}}
			}
			_ = json.NewEncoder(w).Encode(batch)
		case path.Dir(r.URL.Path) != "/store":
			backend.ServeHTTP(w, r)
		case private:
			http.Redirect(w, r, "http://"+f.public.URL.Host+r.URL.Path, http.StatusFound)
		default:
			http.ServeFile(w, r, f.dir+r.URL.Path)
		}
	}
	f.private, f.public = serve(t, handle).sibling("/app"), serve(t, handle)
	f.private.Login.Token = "secret"
	if out, err := f.shell(forgeScript + script).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return f
}

func (f *forge) shell(script string) *exec.Cmd {
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir, cmd.Env = f.dir, []string{"PATH=" + os.Getenv("PATH"), "PUBLIC=http://" + f.public.URL.Host}
	return cmd
}

func (f *forge) overSSH() *Remote {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		f.Fatal(err)
	}
	r, _ := Parse("ssh://git@" + listener.Addr().String() + f.dir + "/app")
	r.Login.KeySeed = make([]byte, ed25519.SeedSize)
	r.Dialer.Control = func(_, address string, _ syscall.RawConn) error {
		if strings.HasSuffix(address, ":443") { // the test has no server there
			return syscall.ECONNREFUSED
		}
		return nil
	}
	config := &ssh.ServerConfig{NoClientAuth: true}
	config.AddHostKey(signer(r.Login.KeySeed))
	var running sync.WaitGroup
	f.Cleanup(func() { listener.Close(); running.Wait() })
	running.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			_, channels, _, _ := ssh.NewServerConn(conn, config)
			channel, requests, _ := (<-channels).Accept()
			request := <-requests
			_ = request.Reply(true, nil)
			if command := string(request.Payload[4:]); strings.HasPrefix(command, "git-lfs-authenticate") {
				_ = json.NewEncoder(channel).Encode(link{f.private.URL.String() + ".git/info/lfs", f.private.authorization()})
			} else {
				cmd := f.shell(command)
				cmd.Stdout, cmd.Stderr = channel, channel.Stderr()
				in, _ := cmd.StdinPipe()
				running.Go(func() { _, _ = io.Copy(in, channel); in.Close() })
				_ = cmd.Run() // the client reports what fails
			}
			channel.Close()
		}
	})
	return r
}

func wantFiles(t *testing.T, r *Remote, c Checkout, files map[string]string) {
	t.Helper()
	if _, err := r.Fetch(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	for name, want := range files {
		if got, _ := os.ReadFile(path.Join(c.Into, name)); strings.TrimSpace(string(got)) != want {
			t.Errorf("over %s, %s has %q, want %q", r.URL.Scheme, name, got, want)
		}
	}
}

func TestTagWithSubmodulesAndLFS(t *testing.T) {
	f := newForge(t, `new icons; large icon round; save
		new fonts; large font bold; git config -f .lfsconfig lfs.url $PUBLIC/other.git/info/lfs; save
		new theme; echo pinned >style; pin icons icons $PUBLIC/icons; save
		new app; pin theme 'a #b' ../theme; pin fonts fonts ../fonts; large logo blue; large copy blue
		pin icons unused ../gone; git config -f .gitmodules submodule.icons.update none; save
		git -c user.name=t -c user.email=t@example.com tag -am Release v1.0; large logo later; save
		cd ../theme; echo later >style; save`)
	for _, r := range []*Remote{f.private, f.overSSH()} {
		c := checkout(t)
		c.Branch = "tag:v*"
		wantFiles(t, r, c, map[string]string{"logo": "blue", "copy": "blue", "a #b/style": "pinned", "a #b/icons/icon": "round", "fonts/font": "bold"})
	}
}

func TestMissingPartFailsOnlyIfNeeded(t *testing.T) {
	for script, want := range map[string]string{
		"pin lib x ../gone":                       "it must be public",
		"pin lib x $top/lib":                      "its url in .gitmodules",
		"pin lib x ../lib; (cd x; touch b; save)": "it has no commit",
		"pin lib x ../lib; touch $(seq 15)":       "more than 30 files",
		"large x blue 2000000":                    "or 1.0 MiB",
		"large x blue; rm ../store/$sum":          "answers 404",
		"large x blue; echo green >../store/$sum": "checksum",
	} {
		f := newForge(t, "new lib; touch $(seq 15); save; new app; mkdir web; large web/logo red; "+script+"; save")
		_, err := f.private.Fetch(t.Context(), checkout(t))
		wantError(t, err, want)
		c, said := checkout(t), ""
		c.Needed, c.Say = "web", func(text string) { said += text }
		wantFiles(t, f.private, c, map[string]string{"web/logo": "red", "x": ""})
		if !strings.Contains(said, want) {
			t.Errorf("%s: the log lacks %q: %s", script, want, said)
		}
	}
}

func TestEveryConnectionIsChecked(t *testing.T) {
	for _, script := range []string{"pin lib x $PUBLIC/lib", "large x blue", "large x blue; git config -f .lfsconfig lfs.url $PUBLIC/lfs"} {
		f := newForge(t, "new lib; touch a; save; new app; "+script+"; save")
		f.private.Dialer.Control = func(_, address string, _ syscall.RawConn) error {
			if address == f.private.URL.Host {
				return nil
			}
			return CheckAddress(address, nil)
		}
		_, err := f.private.Fetch(t.Context(), checkout(t))
		wantError(t, err, "is a local address")
	}
}

func TestWaysToASubmodule(t *testing.T) {
	r, _ := Parse("https://a.test/acme/app.git")
	r.Login.Token = "+token"
	for address, want := range map[string]string{
		"git@a.test:x/lib":           "https://a.test/x/lib+token https://a.test/x/lib",
		"http://a.test/lib":          "https://a.test/lib+token http://a.test/lib",
		"ssh://git@b.test:2222/lib":  "https://b.test/lib",
		"git://b.test/lib":           "https://b.test/lib",
		"https://me@a.test:8443/lib": "https://a.test:8443/lib",
	} {
		written, err := r.resolve(address)
		if err != nil {
			t.Fatal(err)
		}
		if got := seq.Map(r.waysTo(written), func(r *Remote) string { return r.URL.String() + r.Login.Token }); strings.Join(got, " ") != want {
			t.Errorf("%s: got %s, want %s", address, got, want)
		}
	}
}

func TestHighestTag(t *testing.T) {
	refs := &Refs{Tags: map[string]Ref{}}
	for name := range strings.FieldsSeq("v1.9.3 v1.10.0 v2.0.0-rc.2 v2.0.0-rc.10 v3.0b1 vnext s3/v9 s3/v10 day-2026-9-30 day-2026-10-01") {
		refs.Tags[name] = Ref{Commit: name}
	}
	for pattern, want := range map[string]string{
		"v*": "v1.10.0", "v1.9.*": "v1.9.3", "v*-rc*": "v2.0.0-rc.10", "v2*": "", "vnext": "vnext", "s3/v*": "s3/v10", "day-*": "day-2026-10-01",
		"v* (v1.9.3)": "v1.9.3", "v* (v1.11.0)": "", "[": "", "": "",
	} {
		if got, err := refs.Head(tagPrefix + pattern); got.Commit != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %q, %v, want %q", pattern, got.Commit, err, want)
		}
	}
	_, err := refs.Head("tags/v*")
	wantError(t, err, "write 'tag:v*'")
}

func TestUntrustedCommitGetsOnlyPublicSubmodules(t *testing.T) {
	const library = "new lib; echo code >file; save; new app; large logo red; "
	c := checkout(t)
	c.Untrusted = true
	_, err := newForge(t, library+"pin lib x ../lib; save").private.Fetch(t.Context(), c)
	wantError(t, err, "a preview gets only public submodules")
	c.Into = t.TempDir()
	wantFiles(t, newForge(t, library+"pin lib x $PUBLIC/lib; save").private, c, map[string]string{"x/file": "code", "logo": "red"})
}

func TestMetadataServicesAreRefused(t *testing.T) {
	for address, refused := range map[string]bool{
		"169.254.169.254:80": true, "[fd00:ec2::254]:80": true, "[64:ff9b::a9fe:a9fe]:80": true, "[2001:db8::1]:80": false,
	} {
		if err := CheckAddress(address, nil); (err != nil) != refused {
			t.Errorf("%s: %v", address, err)
		}
	}
}
