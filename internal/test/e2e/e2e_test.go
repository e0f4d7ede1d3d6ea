package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/internal/test/faults"
	"github.com/steppe-project/steppe/internal/test/tier"
)

func TestMain(m *testing.M) {
	code := faults.Main(m)
	if hasOwnNetwork := os.Getenv(tier.OutsideVar) != ""; hasOwnNetwork {
		if err := nothingLeft(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	os.Exit(code)
}

// condition is what a script can ask of the machine.
func condition(name string) (bool, error) {
	_, v1 := os.Stat("/sys/fs/cgroup/memory/cgroup.procs")
	_, v2 := os.Stat("/sys/fs/cgroup/cgroup.controllers")
	if path, ok := strings.CutPrefix(name, "exists:"); ok {
		_, err := os.Stat(path)
		return err == nil, nil
	}
	switch name {
	case "cgroup1":
		return v1 == nil, nil
	case "keepsmemory":
		return cgroup.Detect().KeepsMemory(), nil
	case "container":
		return os.Geteuid() == 0 && (v1 == nil || v2 == nil), nil
	}
	return false, fmt.Errorf("no such condition: %s", name)
}

// agents are those of one script.
type agents map[string]*agent

type agentsKey struct{}

// setup prepares a script's environment. With dev, it also starts a dev agent for that script alone.
func setup(dev bool, vars []string) func(*testscript.Env) error {
	return func(env *testscript.Env) error {
		all := agents{}
		env.Values[agentsKey{}] = all
		env.Setenv("PATH", filepath.Dir(faults.Binary)+string(os.PathListSeparator)+env.Getenv("PATH"))
		env.Vars = append(env.Vars, vars...)
		free, err := freePorts()
		if err != nil {
			return err
		}
		env.Setenv("PORT_FREE", strconv.Itoa(free[0]))
		dir, err := os.MkdirTemp("", "ste")
		if err != nil {
			return err
		}
		env.Setenv("AGENTS", dir)
		env.Defer(func() {
			for name, a := range all {
				if err := a.close(); err != nil {
					env.T().Log("agent "+name+": ", err)
					env.T().FailNow()
				}
			}
			_ = os.RemoveAll(dir) // below the system's directory for such
		})
		if !dev {
			return nil
		}
		a, err := newAgent(filepath.Join(dir, "dev"), true, "")
		if err != nil {
			return err
		}
		all["dev"] = a
		env.Setenv("STEPPE_ADDR", a.addr())
		env.Defer(func() {
			if !a.running() {
				env.T().Fatal("the agent ended during the script:\n", a.log.tail())
			}
		})
		return a.start()
	}
}

func commands() map[string]func(*testscript.TestScript, bool, []string) {
	return map[string]func(*testscript.TestScript, bool, []string){
		"registry": cmdRegistry, "writable": cmdWritable, "smalldisk": cmdSmallDisk, "nowhere": cmdNowhere, "receiver": cmdReceiver,
		"fill": cmdFill, "examples": cmdExamples, "csiplugin": cmdCSIPlugin, "busybox": cmdBusybox, "page": cmdPage,
		"checkout": cmdCheckout, "readme": cmdReadme, "cluster": cmdCluster,
		"code": cmdCode, "until": cmdUntil, "set": cmdSet, "archive": cmdArchive, "agent": cmdAgent, "end": ending(syscall.SIGINT),
		"crash": ending(syscall.SIGKILL), "terminate": ending(syscall.SIGTERM), "killplugins": cmdKillPlugins, "dbimage": cmdDBImage,
	}
}

func usage(ts *testscript.TestScript, neg bool, args []string, least int, form string) {
	if neg || len(args) < least {
		ts.Fatalf("usage: %s", form)
	}
}

func cmdCode(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 2, "code N PROGRAM ARGS...")
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	if got := exitCode(ts, ts.Exec(args[1], args[2:]...)); got != want {
		ts.Fatalf("%s ended with %d, not %d", args[1], got, want)
	}
}

func exitCode(ts *testscript.TestScript, err error) int {
	if err == nil {
		return 0
	}
	exit, ok := err.(*exec.ExitError)
	if !ok {
		ts.Fatalf("%v", err)
	}
	return exit.ExitCode()
}

func cmdUntil(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 2, "until PATTERN PROGRAM ARGS...")
	pattern := regexp.MustCompile("(?m)" + args[0])
	// Scripts also wait for what takes seconds on an idle machine, such as a first backup with its images.
	for range faults.Attempts(4 * patience) {
		_ = ts.Exec(args[1], args[2:]...) // what it says is what counts
		if pattern.MatchString(ts.ReadFile("stdout")) || pattern.MatchString(ts.ReadFile("stderr")) {
			return
		}
	}
	ts.Fatalf("%q never matched", args[0])
}

func cmdSet(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 2, "set NAME PROGRAM ARGS...")
	ts.Check(ts.Exec(args[1], args[2:]...))
	ts.Setenv(args[0], strings.TrimSpace(ts.ReadFile("stdout")))
}

func cmdAgent(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 1, "agent NAME [-dev] [-unit] [-no-node] [FILE]")
	all := ts.Value(agentsKey{}).(agents)
	name, rest := args[0], args[1:]
	a := all[name]
	if a == nil {
		dev := false
		inUnit := false
		serverOnly := false
		conf := ""
		for _, x := range rest {
			switch x {
			case "-dev":
				dev = true
			case "-unit":
				inUnit = true
			case "-no-node":
				serverOnly = true
			default:
				conf = ts.MkAbs(x)
			}
		}
		var err error
		a, err = newAgent(filepath.Join(ts.Getenv("AGENTS"), name), dev, conf)
		ts.Check(err)
		a.serverOnly = serverOnly
		a.hasToolchains = ts.Getenv("TOOLCHAINS") != ""
		if inUnit {
			a.unit, err = newUnit(fmt.Sprintf("steppe-e2e-%d-%s", os.Getpid(), name))
			ts.Check(err)
		}
		all[name] = a
	}
	ts.Check(a.start())
	ts.Setenv("STEPPE_ADDR", a.addr())
	for i, p := range []string{"PORT_HTTP", "PORT_RPC", "PORT_SERF"} {
		ts.Setenv(p, strconv.Itoa(a.ports[i]))
	}
}

func ending(sig syscall.Signal) func(*testscript.TestScript, bool, []string) {
	return func(ts *testscript.TestScript, neg bool, args []string) {
		usage(ts, neg, args, 1, "end NAME")
		a := ts.Value(agentsKey{}).(agents)[args[0]]
		if a == nil {
			ts.Fatalf("no agent %s", args[0])
		}
		ts.Check(a.signal(sig))
	}
}

func cmdKillPlugins(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 1, "killplugins NAME")
	pids, err := ts.Value(agentsKey{}).(agents)[args[0]].plugins()
	ts.Check(err)
	if len(pids) == 0 {
		ts.Fatalf("agent %s has no plugins", args[0])
	}
	for _, pid := range pids {
		ts.Check(syscall.Kill(pid, syscall.SIGKILL))
	}
}
