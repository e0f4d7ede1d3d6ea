package faults

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

const rsyslogConf = `module(load="imtcp")
input(type="imtcp" address="127.0.0.1" port="514")
template(name="short" type="string" string="%%hostname%% %%app-name%% %%msgid%% %%msg%%\n")
local0.* action(type="omfile" file="%s" template="short")
`

// rsyslog is a real rsyslogd in an agent's network namespace.
type rsyslog struct {
	t    *testing.T
	near *Agent
	dir  string
	cmd  *exec.Cmd

	read       int64 // how much of its output was counted
	seen       map[int]bool
	duplicates int
}

func (r *rsyslog) start() {
	conf := filepath.Join(r.dir, "conf")
	if err := os.WriteFile(conf, fmt.Appendf(nil, rsyslogConf, filepath.Join(r.dir, "out")), 0o644); err != nil {
		r.t.Fatal(err)
	}
	// A kill may have left half a line, to which the next would be appended.
	if err := os.Truncate(filepath.Join(r.dir, "out"), r.read); err != nil && r.read > 0 {
		r.t.Fatal(err)
	}
	r.cmd = exec.Command("nsenter", "--net=/run/netns/"+r.near.site.space(r.near.Name), "/usr/sbin/rsyslogd", "-n", "-iNONE", "-f", conf)
	r.cmd.Stderr = os.Stderr
	if err := r.cmd.Start(); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rsyslog) stop(sig syscall.Signal) {
	if err := r.cmd.Process.Signal(sig); err != nil {
		r.t.Error(err)
	}
	_ = r.cmd.Wait() // it reports the signal
}

// has reads the new whole lines of the output, and checks that at least n different ones have arrived.
func (r *rsyslog) has(n int) error {
	f, err := os.Open(filepath.Join(r.dir, "out"))
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.Seek(r.read, 0); err != nil {
		return err
	}
	lines := bufio.NewReader(f)
	for line, err := lines.ReadString('\n'); err == nil; line, err = lines.ReadString('\n') {
		r.read += int64(len(line))
		var number int
		if _, err := fmt.Sscanf(line, "one talk stdout this is line %d of a task that talks a lot\n", &number); err != nil {
			r.t.Fatalf("rsyslog wrote %q: %v", line, err)
		}
		if r.seen[number] {
			r.duplicates++
		}
		r.seen[number] = true
	}
	if len(r.seen) < n {
		return fmt.Errorf("%d of %d lines have arrived", len(r.seen), n)
	}
	return nil
}

// TestRsyslog: every line arrives, although the agent is killed, rsyslog is restarted, and rsyslog hangs with unread
// lines and is killed. The task writes for about 40 seconds, so that each fault meets confirmed and unconfirmed lines.
func TestRsyslog(t *testing.T) {
	tier.Rotating(t, tier.Root, "rsyslog")
	const total = 1_000_000
	s := NewSite(t, Namespaces)
	a := s.Agent("one", strings.Replace(bothRoles, options, options+`logs { ship = "syslog+tcp://127.0.0.1" }`+"\n", 1))
	r := &rsyslog{t: t, near: a, dir: t.TempDir(), seen: map[int]bool{}}
	r.start()
	defer r.stop(syscall.SIGKILL)
	a.Start()
	s.Await("the agent is ready", Patience, func() error { return a.Nodes(1) })
	const script = `for i in $(seq 0 199); do seq -f 'this is line %%.0f of a task that talks a lot' $((i*%d/200+1)) $(((i+1)*%[1]d/200)); sleep 0.2; done`
	job := s.Script("talk", model.JobTypeBatch, "raw_exec", 1, fmt.Sprintf(script, total))
	job.TaskGroups[0].Tasks[0].LogConfig = model.NewLogConfig()
	job.TaskGroups[0].EphemeralDisk.SizeMB = 300
	began := time.Now()
	a.Register(job)
	arrived := func(percent int) {
		s.Await(fmt.Sprintf("%d %% arrive", percent), 4*Patience, func() error { return r.has(total * percent / 100) })
		t.Logf("%v: %d lines, and %d duplicates", time.Since(began).Round(time.Millisecond), len(r.seen), r.duplicates)
	}

	arrived(35)
	a.Signal(syscall.SIGKILL)
	a.Start()
	arrived(55)
	r.stop(syscall.SIGTERM)
	_ = r.has(0) // counts what it wrote last
	r.start()
	arrived(80)
	if err := r.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	s.Await("the node reports the hang", 2*Patience, func() error {
		if out, _ := a.CLI("node", "status", "-self"); !strings.Contains(out, "has not responded") {
			return fmt.Errorf("node status: %s", out)
		}
		return nil
	})
	r.stop(syscall.SIGKILL)
	_ = r.has(0)
	r.start()
	arrived(100)
	for n := 1; n <= total; n++ {
		if !r.seen[n] {
			t.Fatalf("line %d is missing", n)
		}
	}
	if status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", a.PID())); err == nil {
		_, memory, _ := strings.Cut(string(status), "RssAnon:")
		t.Logf("the agent has %s kB of anonymous memory", strings.Fields(memory)[0])
	}
	a.AwaitGone("talk")
}
