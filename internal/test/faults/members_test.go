package faults

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/dbimages"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
)

// example is the software of one of examples/replicated. The test calls it from the first machine, at its service's address.
type example struct {
	name string
	put  func(key string) error
	keys func() ([]string, error)

	mu           sync.Mutex
	acknowledged []string
}

func (s *example) written() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.acknowledged)
}

func (s *example) keepWriting(ctx context.Context) {
	for i := 0; wake.Sleep(ctx, 200*time.Millisecond); i++ {
		if key := fmt.Sprint("k.", i); s.put(key) == nil {
			s.mu.Lock()
			s.acknowledged = append(s.acknowledged, key)
			s.mu.Unlock()
		}
	}
}

func (p *paired) addressOf(service string) string {
	return regexp.MustCompile(`(?m)^Address += ([\d.]+)`).FindStringSubmatch(p.cli("service", "status", service))[1]
}

func (p *paired) etcd() *example {
	address := p.addressOf("etcd")
	client := &http.Client{Timeout: 3 * time.Second, Transport: &http.Transport{DialContext: p.dialerIn("m1"), DisableKeepAlives: true}}
	call := func(method string, request map[string][]byte, into any) error {
		resp, err := client.Post("http://"+address+":2379/v3/kv/"+method, "application/json", strings.NewReader(string(must(json.Marshal(request)))))
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		return errors.Join(errorIf(resp.StatusCode != http.StatusOK, resp.Status), json.NewDecoder(resp.Body).Decode(into))
	}
	s := &example{name: "etcd", put: func(key string) error { return call("put", map[string][]byte{"key": []byte(key)}, new(any)) }}
	s.keys = func() (keys []string, err error) {
		var answer struct{ KVs []struct{ Key string } }
		err = call("range", map[string][]byte{"key": []byte("k"), "range_end": []byte("l")}, &answer)
		for _, kv := range answer.KVs {
			keys = append(keys, string(must(base64.StdEncoding.DecodeString(kv.Key))))
		}
		return keys, err
	}
	return s
}

// askNATS sends one request to JetStream.
func (p *paired) askNATS(address, subject, body string, into any) error {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	conn, err := p.dialerIn("m1")(ctx, "tcp", address+":4222")
	if err != nil {
		return err
	}
	defer conn.Close()
	context.AfterFunc(ctx, func() { conn.Close() })
	inbox := fmt.Sprint("inbox.", time.Now().UnixNano())
	fmt.Fprintf(conn, "CONNECT {\"verbose\": false}\r\nSUB %s 1\r\nPUB %s %[1]s %[3]d\r\n%s\r\n", inbox, subject, len(body), body)
	lines := bufio.NewScanner(conn)
	for lines.Scan() {
		if strings.HasPrefix(lines.Text(), "MSG ") && lines.Scan() {
			return errors.Join(errorIf(strings.Contains(lines.Text(), `"error"`), lines.Text()), json.Unmarshal(lines.Bytes(), into))
		}
	}
	return io.ErrUnexpectedEOF
}

func (p *paired) nats() *example {
	address := p.addressOf("nats")
	p.poll("the stream is made", Patience, func() error {
		return p.askNATS(address, "$JS.API.STREAM.CREATE.k", `{"name": "k", "subjects": ["k.*"], "num_replicas": 3}`, new(any))
	})
	s := &example{name: "nats", put: func(key string) error { return p.askNATS(address, key, "x", new(any)) }}
	s.keys = func() ([]string, error) {
		var info struct {
			State struct{ Subjects map[string]int }
		}
		err := p.askNATS(address, "$JS.API.STREAM.INFO.k", `{"subjects_filter": "k.*"}`, &info)
		return seq.SortedKeys(info.State.Subjects), err
	}
	return s
}

// runMembers runs an example with the test's image. Each revision replaces all members.
func (p *paired) runMembers(name, revision string) {
	text, file := must(os.ReadFile(Root+"/examples/replicated/"+name+".hcl")), filepath.Join(p.dir, name+".hcl")
	added := fmt.Sprintf("count = 3\nmeta { revision = %q }\nupdate { min_healthy_time = \"2s\" }\n", revision)
	p.must(os.WriteFile(file, []byte(strings.Replace(string(text), "count = 3\n", added, 1)), 0o600))
	args := []string{"job", "run", "-var", "image=" + dbimages.Name("members")}
	if name == "etcd" {
		args = append(args, "-var", "shell_image="+dbimages.Name("members"))
	}
	p.cli(append(args, file)...)
}

// isWhole waits until three members serve and a further write is acknowledged, and then wants every write that was.
func (p *paired) isWhole(s *example, after string) {
	p.t.Helper()
	before := len(s.written())
	p.poll(s.name+" serves after "+after, 2*Patience, func() error {
		all, _, err := p.nodes[0].API.Services().Get(short(), s.name, nil)
		return errors.Join(err, errorIf(len(all) != 3 || len(s.written()) == before, fmt.Sprintf("%d members serve", len(all))))
	})
	written := s.written()
	var keys []string
	p.poll(s.name+" lists its keys", Patience, func() (err error) {
		keys, err = s.keys()
		return err
	})
	if lost := seq.Select(written, func(key string) bool { return !slices.Contains(keys, key) }); len(lost) > 0 {
		p.t.Fatalf("after %s, %s has lost %v", after, s.name, lost)
	}
	p.t.Logf("%s after %s, %s has all %d writes", time.Now().Format(time.TimeOnly), after, s.name, len(written))
}

func (p *paired) rebootEach() {
	boot := func() (kill bool) {
		for _, m := range p.nodes {
			if os.Remove(filepath.Join(p.dir, m.Name, "rebooting")) == nil {
				m.PowerOff()
				m.Start()
			}
		}
		return false
	}
	code, output := (&upkept{shop: p.shop, first: p.nodes[0]}).during(boot, "node", "reboot", "-all", "-yes")
	boot() // the machine of the command goes last
	p.must(errorIf(code != 0, output))
}

func TestMembersKeepEveryWrite(t *testing.T) {
	tier.CI(t, tier.Root)
	t.Parallel()
	p := newPairedSite(t, `reboot_command = ["sh", "-c", "touch $TMPDIR/rebooting"]`+"\n"+plainClient)
	for range 3 {
		p.setUp(p.newMachine(), join.Server)
	}
	p.awaitVoters()
	p.eventually("image", "load", must(dbimages.Archive("members")))
	p.cli("network", "enable", "-range", networkRange)
	p.runMembers("etcd", "1")
	p.runMembers("nats", "1")
	examples := []*example{p.etcd(), p.nats()}
	var writers sync.WaitGroup
	t.Cleanup(writers.Wait)
	areWhole := func(after string) {
		for _, s := range examples {
			p.isWhole(s, after)
		}
	}
	for _, s := range examples {
		writers.Go(func() { s.keepWriting(t.Context()) })
	}
	areWhole("the start")
	p.prints(true, "whatif -lose any")
	p.prints(false, "job scale etcd 1", "no majority")

	p.runMembers("etcd", "2")
	p.runMembers("nats", "2")
	areWhole("an update")

	p.rebootEach()
	areWhole("a reboot of each machine")

	p.setUp(p.newMachine(), join.Client)
	p.cli("node", "drain", "-enable", "-yes", "-move-volumes", "m2")
	p.cli("node", "drain", "-disable", "m2")
	areWhole("a drain")

	lost := p.nodes[3]
	lost.PowerOff()
	p.eventually("node", "lost", "-dry-run", lost.Name)
	for _, a := range must(p.nodes[0].Allocs("etcd")) {
		if a.ClientStatus == model.ClientRunning && a.NodeName != lost.Name {
			p.prints(false, "alloc restart "+a.ID, "fewer than 2 of the 3 members")
			p.prints(false, "alloc stop "+a.ID, "fewer than 2 of the 3 members")
		}
	}
	p.prints(true, "node lost -yes "+lost.Name, `etcd-data\[\d\] was made anew`)
	areWhole("the loss of a disk")
}
