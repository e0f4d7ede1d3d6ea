package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/test/dbimages"
	"github.com/steppe-project/steppe/internal/test/faults"
	"github.com/steppe-project/steppe/internal/test/tier"
)

// aloneVar marks a test process that runs one script, and names the script.
const aloneVar = "STEPPE_E2E_ALONE"

// skipMark precedes the reason that such a process prints when its script is skipped.
const skipMark = "script skipped: "

// scriptTime bounds a script, so that one that hangs is reported with its log. Those of real databases take minutes on a busy machine.
const scriptTime = 12 * time.Minute

// scripts says which scripts a test runs, and how.
type scripts struct {
	files string // a pattern, without the extension
	dev   bool   // each gets a new dev agent
	vars  []string
	// rounds is how often the lines between "# Round" and "# End of round" run.
	rounds int
	// prepare is a command that runs once, before the scripts.
	prepare []string
	// unbounded lifts scriptTime.
	unbounded bool
}

// guest is the program that the scripts put into images. It lies beside the binary, and so in their PATH.
func guest() string { return filepath.Join(filepath.Dir(faults.Binary), "guest") }

var buildGuest = sync.OnceValue(func() error { return faults.BuildStatic(guest(), "./testdata/guest") })

// run runs the scripts. As root, each gets a process and a network namespace of its own.
func (s scripts) run(t *testing.T) {
	if file := os.Getenv(aloneVar); file != "" {
		if out, err := exec.Command("ip", "link", "set", "lo", "up").CombinedOutput(); err != nil {
			t.Fatalf("ip: %v: %s", err, out)
		}
		s.runHere(t, file)
		return
	}
	if err := buildGuest(); err != nil {
		t.Fatal(err)
	}
	if s.prepare != nil {
		tier.Run(t, s.prepare...)
	}
	t.Parallel()
	files, err := filepath.Glob(s.files + ".txtar")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts match %s: %v", s.files, err)
	}
	parent := t.Name()
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txtar"), func(t *testing.T) {
			t.Parallel()
			if os.Geteuid() != 0 {
				s.runHere(t, file)
				return
			}
			cmd := exec.Command("/proc/self/exe", "-test.run=^"+parent+"$")
			cmd.Env = append(os.Environ(), aloneVar+"="+file)
			cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET, Pdeathsig: unix.SIGKILL}
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			if _, rest, skipped := strings.Cut(string(out), skipMark); skipped {
				reason, _, _ := strings.Cut(rest, "\n")
				t.Skip(reason)
			}
		})
	}
}

func (s scripts) runHere(t *testing.T, file string) {
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(data), "# Round")
	if round, after, found := strings.Cut(rest, "# End of round\n"); found {
		data = []byte(before + strings.Repeat("# Round"+round, max(s.rounds, 1)) + after)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, filepath.Base(file)), data, 0o600); err != nil {
		t.Fatal(err)
	}
	params := testscript.Params{Dir: dir, RequireUniqueNames: true, Cmds: languageCommands(commands()), Setup: setup(s.dev, s.vars), Condition: condition}
	if !s.unbounded {
		params.Deadline = time.Now().Add(scriptTime)
	}
	testscript.RunT(scriptTest{t}, params)
}

// scriptTest runs a script as the test itself and not as its subtest, so that the script's skip is the test's.
type scriptTest struct{ *testing.T }

func (t scriptTest) Run(_ string, script func(testscript.T)) { script(t) }
func (t scriptTest) Parallel()                               {}
func (t scriptTest) Verbose() bool                           { return false }

// Log drops the log of a skipped script, which would hide the reason.
func (t scriptTest) Log(args ...any) {
	if !t.Skipped() {
		t.T.Log(args...)
	}
}

func (t scriptTest) Skip(reason ...any) {
	if os.Getenv(aloneVar) != "" {
		fmt.Println(skipMark + fmt.Sprint(reason...))
	}
	t.T.Skip(reason...)
}

// cmdFill replaces @WORK@ in files with the script's directory.
func cmdFill(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 1, "fill FILE...")
	for _, name := range args {
		ts.Check(os.WriteFile(ts.MkAbs(name), []byte(strings.ReplaceAll(ts.ReadFile(name), "@WORK@", ts.Getenv("WORK"))), 0o600))
	}
}

// cmdCSIPlugin builds the strict CSI plugin, and writes an image that has it.
func cmdCSIPlugin(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 3, "csiplugin PROGRAM ARCHIVE IMAGE")
	ts.Check(faults.BuildStatic(ts.MkAbs(args[0]), "../csiplugin"))
	ts.Check(faults.WriteImage(ts.MkAbs(args[1]), args[2], ts.MkAbs(args[0])))
}

// cmdDBImage links ENGINE.tar to an image of the real server, whose name is localhost/ENGINE:test.
func cmdDBImage(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 1, "dbimage ENGINE...")
	for _, engine := range args {
		archive, err := dbimages.Archive(engine)
		ts.Check(err)
		ts.Check(os.Symlink(archive, ts.MkAbs(engine+".tar")))
	}
}

// cmdExamples builds programs of examples/plugins.
func cmdExamples(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 2, "examples DIR NAME...")
	cmd := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", ts.MkAbs(args[0])+"/")
	for _, name := range args[1:] {
		cmd.Args = append(cmd.Args, "../../../examples/plugins/"+name)
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		ts.Fatalf("%v\n%s", err, out)
	}
}

// cmdSmallDisk mounts a tmpfs until the script ends.
func cmdSmallDisk(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 2, "smalldisk DIR SIZE")
	dir := ts.MkAbs(args[0])
	ts.Check(os.Mkdir(dir, 0o700))
	ts.Check(unix.Mount("tmpfs", dir, "tmpfs", 0, "size="+args[1]))
	ts.Defer(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
}
