package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/test/faults"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/sets"
)

const houseSecret = "5ec2e700-0000-4000-8000-000000000001"

// house is an agent with access control, which steppe mcp needs, and with a session of that.
type house struct {
	address, dir string
	session      *sdk.ClientSession
	scenes       atomic.Int32
}

func newHouse(t *testing.T) *house {
	h := &house{address: devAgent(t).addr(), dir: t.TempDir()}
	client := succeed(api.New(api.Config{Address: h.address}))
	succeed(client.Do(t.Context(), "PUT", "/v1/acl/bootstrap", &api.Query{Params: map[string]string{"enable": "true"}},
		strings.NewReader(`{"BootstrapSecret":"`+houseSecret+`"}`))).Body.Close()
	token := succeed(h.command(h.dir, model.AllNamespaces, "mcp", "token").Output())
	server := h.command(h.dir, model.DefaultNamespace, "mcp")
	server.Env = append(server.Env, "STEPPE_MCP_TOKEN="+string(token))
	h.session = succeed(sdk.NewClient(&sdk.Implementation{Name: "test"}, nil).Connect(t.Context(), &sdk.CommandTransport{Command: server}, nil))
	t.Cleanup(func() { h.session.Close() })
	return h
}

func (h *house) command(dir, namespace string, args ...string) *exec.Cmd {
	cmd := exec.Command(faults.Binary, args...)
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + h.dir, "STEPPE_ADDR=" + h.address, "STEPPE_TOKEN=" + houseSecret, "STEPPE_NAMESPACE=" + namespace}
	return cmd
}

// door is one cell of the table. ask returns the refusal, or nil.
type door struct {
	name, ways string
	ask        func(s *scene, way string, force bool) error
}

func (l loss) doors() []door {
	return []door{
		{"command", l.command, (*scene).run}, {"nomad", l.nomad, (*scene).request}, {"apply", l.apply, (*scene).run},
		{"kubectl", l.kubectl, (*scene).request}, {"console", l.console, (*scene).request}, {"mcp", l.mcp, (*scene).callTool},
	}
}

func (h *house) try(t *testing.T, l loss, d door) {
	if d.ways == "" {
		t.Fatal("the cell is empty: say how to ask for the change, or that it cannot be done")
	}
	if d.ways == cannot {
		return
	}
	for way := range strings.SplitSeq(d.ways, "; ") {
		s := h.newScene(t, l)
		before := s.jobs()
		err := d.ask(s, s.fill(way), false)
		switch refusal := s.fill(l.refusal); {
		case refusal == "" && (err != nil || s.jobs() == before):
			t.Errorf("%s: got %v, want the change", way, err)
		case refusal != "" && !strings.Contains(fmt.Sprint(err), refusal):
			t.Errorf("%s: got %v, want a refusal with %q", way, err, refusal)
		case refusal != "" && s.jobs() != before:
			t.Errorf("%s is refused, and has changed the jobs from %s to %s", way, before, s.jobs())
		}
		if l.forcible && d.name != "mcp" {
			if err := d.ask(s, s.fill(way), true); err != nil || s.jobs() == before {
				t.Errorf("%s, with force: got %v, want the change", way, err)
			}
		}
		if volumes, _, err := s.client.Volumes().List(t.Context(), nil); len(volumes) != 1 || volumes[0].ID != s.volume {
			t.Errorf("%s: got the volumes %v, %v, want the one from before", way, volumes, err)
		}
	}
}

// scene is a namespace and a directory for one attempt.
type scene struct {
	*house
	t                       *testing.T
	client                  *api.Client
	namespace, root, volume string
	files                   map[string]string
}

func (h *house) newScene(t *testing.T, l loss) *scene {
	s := &scene{house: h, t: t, namespace: fmt.Sprint("scene", h.scenes.Add(1)), files: map[string]string{"db": podWith("db", "")}}
	s.client = succeed(api.New(api.Config{Address: h.address, Token: houseSecret, Namespace: s.namespace}))
	s.root = filepath.Join(h.dir, s.namespace)
	succeed(0, os.MkdirAll(filepath.Join(s.root, "shop"), 0o755))
	for name, text := range l.files {
		s.files[name] = s.fill(text)
		succeed(0, os.WriteFile(filepath.Join(s.root, "shop", name), []byte(s.files[name]), 0o644))
	}
	succeed(0, s.send("PUT", "/v1/namespace", s.fill(`{"Name":"NS"}`)))
	l.given(s)
	return s
}

func (s *scene) fill(text string) string {
	return strings.NewReplacer("NS", s.namespace, "VOLUME", s.volume).Replace(text)
}

// jobs describes the versions of the jobs in the namespace, and in those that are named after it.
func (s *scene) jobs() (text string) {
	stubs, _, err := s.client.Jobs().List(s.t.Context(), &api.Query{Namespace: model.AllNamespaces})
	for _, job := range succeed(stubs, err) {
		if strings.HasPrefix(job.Namespace+"-", s.namespace+"-") {
			text += fmt.Sprintf("%s@%d ", job.ID, job.JobModifyIndex)
		}
	}
	return text
}

func (s *scene) run(line string, force bool) error {
	args := strings.Fields(line)
	last := len(args) - 1
	options := args[:last:last]
	if force {
		options = append(options, "-force")
	}
	if strings.HasPrefix(args[last], "shop") {
		options = append(options, "-detach")
	}
	if out, err := s.command(s.root, s.namespace, append(options, args[last])...).CombinedOutput(); err != nil {
		return errors.New(string(out))
	}
	return nil
}

func (s *scene) request(line string, force bool) error {
	words := append(strings.Fields(line), "")
	method, path, more := words[0], words[1], words[2]
	if path == "/v1/apply" {
		return s.upload(&api.Upload{Set: "shop", Prune: more == "Prune", Force: force})
	}
	body := s.files[more]
	if force {
		body = strings.Replace(body, "{", `{"PolicyOverride":true,`, 1)
	}
	return s.send(method, path, body)
}

func (s *scene) send(method, address, body string) error {
	path, parameter, _ := strings.Cut(address, "?")
	q := &api.Query{}
	if name, value, found := strings.Cut(parameter, "="); found {
		q.Params = map[string]string{name: value}
	}
	resp, err := s.client.Do(s.t.Context(), method, path, q, strings.NewReader(body))
	if err != nil {
		return errors.New(strings.ReplaceAll(err.Error(), `\"`, `"`)) // the Kubernetes API answers in JSON
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}

func (s *scene) upload(u *api.Upload) error {
	for _, entry := range succeed(os.ReadDir(filepath.Join(s.root, "shop"))) {
		u.Files = append(u.Files, api.UploadedFile{Name: entry.Name(), Content: s.files[entry.Name()]})
	}
	out, err := s.client.Uploads().Apply(s.t.Context(), u, nil)
	if err == nil && !out.Applied {
		return fmt.Errorf("%v", out.Problems)
	}
	return err
}

func (s *scene) callTool(name string, _ bool) error {
	in := map[string]any{"namespace": s.namespace, "path": filepath.Join(s.namespace, "shop")}
	out := succeed(s.session.CallTool(s.t.Context(), &sdk.CallToolParams{Name: name, Arguments: in}))
	if out.IsError {
		return errors.New(out.Content[0].(*sdk.TextContent).Text)
	}
	return nil
}

// storingJob returns a job without instances. Unless volume is empty, it has that at /data.
func storingJob(id, volume string) string {
	inGroup, inTask := "", ""
	if volume != "" {
		inGroup = fmt.Sprintf(`"Volumes":{"v":{"Name":"v","Type":"host","Source":%q,"Create":true}},`, volume)
		inTask = `"VolumeMounts":[{"Volume":"v","Destination":"/data"}],`
	}
	return fmt.Sprintf(`{"Job":{"ID":%q,"Namespace":"NS","TaskGroups":[{"Name":"g","Count":0,%s
		"Tasks":[{"Name":"t",%s"Driver":"raw_exec","Config":{"command":"sleep","args":["600"]}}]}]}}`, id, inGroup, inTask)
}

func movedTo(namespace, job string) string { return strings.Replace(job, `"NS"`, `"`+namespace+`"`, 1) }

// podWith returns a Deployment without pods. Unless claim is empty, it has that at /data.
func podWith(name, claim string) string {
	inPod, inContainer := "", ""
	if claim != "" {
		inPod = fmt.Sprintf(`"volumes":[{"name":"v","persistentVolumeClaim":{"claimName":%q}}],`, claim)
		inContainer = `"volumeMounts":[{"name":"v","mountPath":"/data"}],`
	}
	return fmt.Sprintf(`{"apiVersion":"apps/v1","kind":"Deployment","metadata":{"name":%q},"spec":{"replicas":0,"selector":{"matchLabels":{"a":"b"}},`+
		`"template":{"metadata":{"labels":{"a":"b"}},"spec":{%s"containers":[{"name":"c",%s"image":"localhost/none:1"}]}}}}`, name, inPod, inContainer)
}

func (s *scene) addVolume(name string) {
	s.volume = succeed(s.client.Volumes().Create(s.t.Context(), &model.HostVolume{Namespace: s.namespace, Name: name})).Volume.ID
}

// addJob registers a job as a member of the set shop.
func (s *scene) addJob(text string, edit func(*model.Job)) {
	var body struct{ Job json.RawMessage }
	succeed(0, json.Unmarshal([]byte(s.fill(text)), &body))
	job, _, err := model.DecodeJob(body.Job)
	succeed(job, err).Meta = map[string]string{model.MetaSet: s.namespace + "/shop"}
	if edit != nil {
		edit(job)
	}
	succeed(s.client.Jobs().Register(s.t.Context(), job, nil))
}

func withData(s *scene) {
	s.addVolume("data")
	s.addJob(storingJob("web", "data"), nil)
}

func withDatabase(s *scene) {
	s.addVolume("db-data")
	s.addJob(storingJob("db", "db-data"), func(job *model.Job) {
		job.Meta[apps.MetaDatabase], job.Meta[apps.MetaTuned] = "valkey", "1"
		server := job.TaskGroups[0].Tasks[0]
		server.Driver, server.Config = "docker", map[string]any{"image": "localhost/none@sha256:" + strings.Repeat("0", 64)}
		if apps.Outdated(job) {
			s.t.Fatal("the leader would renew this database, which would look like the door's change")
		}
	})
	s.addJob(storingJob("web", ""), func(job *model.Job) { apps.Units(job)[0].SetSecret("DATABASE_URL", "db") })
}

func withJobElsewhere(s *scene) {
	withData(s)
	succeed(0, s.send("PUT", "/v1/namespace", s.fill(`{"Name":"NS-other"}`)))
	s.addJob(movedTo("NS-other", storingJob("wiki", "")), nil)
}

func withPod(s *scene) {
	s.addVolume("data")
	succeed(0, s.send("POST", s.fill("/api/v1/namespaces/NS/persistentvolumeclaims"), `{"apiVersion":"v1","kind":"PersistentVolumeClaim",`+
		`"metadata":{"name":"data"},"spec":{"accessModes":["ReadWriteOnce"],"resources":{"requests":{"storage":"1Mi"}}}}`))
	succeed(0, s.send("POST", s.fill("/apis/apps/v1/namespaces/NS/deployments"), podWith("web", "data")))
}

// withCode stores what a deploy of source code from another directory leaves.
func withCode(s *scene) {
	s.addVolume("data")
	s.addJob(storingJob("shop", "data"), func(job *model.Job) { job.Meta[apps.MetaProcess] = apps.WebProcess })
	record := map[string]string{"set": "shop", "name": "shop", "host": succeed(os.Hostname()), "directory": s.t.TempDir()}
	succeed(0, s.send("PUT", "/v1/var/"+sets.Projects+"shop", string(succeed(json.Marshal(model.Variable{Items: record})))))
}

func withWriter(s *scene) {
	s.addVolume("data")
	succeed(0, os.WriteFile(filepath.Join(s.root, "web.json"), []byte(s.fill(strings.Replace(storingJob("web", "data"), `"Count":0`,
		`"Count":1,"Update":{"MinHealthyTime":0}`, 1))), 0o644))
	succeed(0, s.run("job run web.json", false))
}
