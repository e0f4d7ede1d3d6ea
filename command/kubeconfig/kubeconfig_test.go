package kubeconfig

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/acl"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// agent answers what the command asks of one. It has access control if guarded is set.
func agent(t *testing.T, guarded bool) *httptest.Server {
	home := t.TempDir()
	for name, value := range map[string]string{"HOME": home, "XDG_CONFIG_HOME": home, "KUBECONFIG": "", "SUDO_UID": "", "STEPPE_TOKEN": "", "NOMAD_TOKEN": ""} {
		t.Setenv(name, value)
	}
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		known := r.Header.Get("X-Nomad-Token") == "secret"
		_ = json.NewEncoder(w).Encode(acl.Permissions{Enabled: guarded, Anonymous: !known, Management: known || !guarded})
	}))
	srv.Config.ErrorLog = log.New(io.Discard, "", 0)
	t.Cleanup(srv.Close)
	return srv
}

func run(args ...string) (conf config, talk string) {
	var out, said bytes.Buffer
	Command.Run(args, strings.NewReader(""), &out, &said)
	_ = yaml.Unmarshal(out.Bytes(), &conf)
	return conf, said.String()
}

func TestSavedAuthorityIsInlined(t *testing.T) {
	srv := agent(t, true)
	srv.StartTLS()
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: srv.Certificate().Raw})
	must(base.SaveAuthority("http://127.0.0.1:1", authority)) // for another agent of the cluster
	conf, talk := run("-address", srv.URL, "-token", "secret", "-namespace", "shop", "-tls-server-name", "example.com")
	if len(conf.Clusters) != 1 {
		t.Fatal(talk)
	}
	want := cluster{Server: srv.URL, Authority: base64.StdEncoding.EncodeToString(authority), ServerName: "example.com"}
	if *conf.Clusters[0].Cluster != want || *conf.Users[0].User != (user{Token: "secret"}) ||
		*conf.Contexts[0].Context != (binding{"steppe", "steppe", "shop"}) {
		t.Errorf("got %s", must(encode(conf)))
	}
}

func TestPlainHTTPCarriesNoToken(t *testing.T) {
	open := agent(t, false)
	open.Start()
	conf, talk := run("-address", open.URL, "-token", "secret")
	if len(conf.Clusters) != 1 || conf.Clusters[0].Cluster.Server != open.URL || *conf.Users[0].User != (user{}) {
		t.Errorf("without access control: %s%s", talk, must(encode(conf)))
	}
	guarded := agent(t, true)
	guarded.Start()
	for want, args := range map[string][]string{
		"only over https, and the agent at": {"-token", "secret"},
		"you have none":                     nil,
		"one namespace":                     {"-namespace", "*"},
		"-name is empty":                    {"-name", ""},
	} {
		if conf, talk := run(append(args, "-address", guarded.URL)...); conf.Kind != "" || !strings.Contains(talk, want) {
			t.Errorf("%q: got %q, want %q", args, talk, want)
		}
	}
}

const theirs = `# mine
apiVersion: v1
kind: Config
clusters:
- name: steppe
  cluster: {server: "https://old"}
- name: work # keep
  cluster: {server: "https://work", unknown: 1}
users: null
contexts: []
current-context: work
preferences: {colors: true}
`

func TestMergeKeepsTheRestAndFollowsLinks(t *testing.T) {
	srv := agent(t, false)
	srv.Start()
	dir := t.TempDir()
	file, link := filepath.Join(dir, "real"), filepath.Join(dir, "link")
	must(0, os.WriteFile(file, []byte(theirs), 0o644))
	must(0, os.Symlink("real", link))
	t.Setenv("KUBECONFIG", link+string(filepath.ListSeparator)+filepath.Join(dir, "second"))
	for range 2 {
		if _, talk := run("-address", srv.URL, "-merge"); !strings.Contains(talk, "is now the current one in "+link) {
			t.Fatal(talk)
		}
	}
	text := must(os.ReadFile(file))
	var conf config
	must(0, yaml.Unmarshal(text, &conf))
	if len(conf.Clusters) != 2 || conf.Clusters[0].Cluster.Server != srv.URL || len(conf.Users) != 1 || len(conf.Contexts) != 1 || conf.Current != "steppe" {
		t.Errorf("got %s", text)
	}
	for _, kept := range []string{"# mine", "# keep", "unknown: 1", "colors: true"} {
		if !bytes.Contains(text, []byte(kept)) {
			t.Errorf("%q is lost: %s", kept, text)
		}
	}
	if must(os.Stat(file)).Mode() != 0o600 || must(os.Readlink(link)) != "real" || len(must(os.ReadDir(dir))) != 2 {
		t.Error("the mode, the link or the directory is wrong")
	}
	t.Setenv("KUBECONFIG", "")
	run("-address", srv.URL, "-merge", "-name", "fresh")
	if text := must(os.ReadFile(filepath.Join(os.Getenv("HOME"), ".kube", "config"))); !bytes.Contains(text, []byte("current-context: fresh")) {
		t.Errorf("a new file: %s", text)
	}
}

func TestMergeRefusesWhatItWouldDamage(t *testing.T) {
	conf := &config{Kind: "Config", Current: "a", Clusters: []entry{{Name: "a"}}, Users: []entry{{Name: "a"}}, Contexts: []entry{{Name: "a"}}}
	for text, want := range map[string]string{
		"a: [":            "line 1",
		"- a":             "not a kubeconfig",
		"kind: Pod":       `its kind is "Pod"`,
		"a: 1\n---\nb: 2": "several",
		"clusters: 3":     "clusters is not a list",
		"clusters: [{name: a, cluster: &c {}}, {name: b, cluster: *c}]": "choose another -name",
	} {
		if _, err := merge([]byte(text), conf); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}
