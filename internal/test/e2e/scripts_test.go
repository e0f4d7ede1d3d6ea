package e2e

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/test/dbimages"
	"github.com/steppe-project/steppe/internal/test/faults"
)

// cniRounds is how often the script cni repeats its round; "make accept" has 50.
var cniRounds = flag.Int("cni-rounds", 2, "rounds with a killed agent in the script cni")

// aloneVar marks a test process that runs one script, and names the script.
const aloneVar = "STEPPE_E2E_ALONE"

// scriptTime bounds a script, so that one that hangs is reported with its log. Those of real databases take minutes on a busy machine.
const scriptTime = 12 * time.Minute

// Each of these gets a new dev agent.
func TestScripts(t *testing.T) { scripts(t, "../../../command/testdata/script", true) }

// Each of these starts its own agents.
func TestScriptsWithOwnAgents(t *testing.T) {
	scripts(t, "../../../command/testdata/script-own", false)
}

// These change the network of their machine.
func TestScriptsAlone(t *testing.T) {
	if os.Getenv(apartVar) == "" {
		t.Skip("it needs root, for a network namespace of its own")
	}
	scripts(t, "testdata/alone", false)
}

// toolchainsVar names the directory that toolchains.sh has filled.
const toolchainsVar = "STEPPE_TOOLCHAINS"

// These compare builds with those of other tools.
func TestBuildScripts(t *testing.T) {
	if os.Getenv(toolchainsVar) == "" || os.Getenv(apartVar) == "" {
		t.Skip("make accept runs it, as root")
	}
	scripts(t, "testdata/builds", false)
}

// postgres18Var is set if the image of PostgreSQL 18 may be made, which needs micromamba.
const postgres18Var = "STEPPE_POSTGRES18"

// These copy data between two versions of PostgreSQL.
func TestPostgres18Scripts(t *testing.T) {
	if os.Getenv(postgres18Var) == "" || os.Getenv(apartVar) == "" {
		t.Skip("make accept runs it, as root")
	}
	scripts(t, "testdata/postgres18", false)
}

// scripts runs the scripts of a directory. As root, each gets a process and a network namespace of its own.
func scripts(t *testing.T, dir string, dev bool) {
	if file := os.Getenv(aloneVar); file != "" {
		runScript(t, file, dev)
		return
	}
	t.Parallel()
	files, err := filepath.Glob(filepath.Join(dir, "*.txtar"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts in %s: %v", dir, err)
	}
	args := []string{"-test.run=^" + t.Name() + "$", fmt.Sprint("-cni-rounds=", *cniRounds), fmt.Sprint("-containers=", *containers)}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txtar"), func(t *testing.T) {
			t.Parallel()
			if os.Getenv(apartVar) == "" {
				runScript(t, file, dev)
				return
			}
			cmd := exec.Command("/proc/self/exe", args...)
			cmd.Env = append(os.Environ(), aloneVar+"="+file)
			cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET, Pdeathsig: unix.SIGKILL}
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}

// runScript runs one script. The lines between "# Round" and "# End of round" are repeated.
func runScript(t *testing.T, file string, dev bool) {
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(data), "# Round")
	round, after, found := strings.Cut(rest, "# End of round\n")
	if found {
		before += strings.Repeat("# Round"+round, *cniRounds) + after
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, filepath.Base(file)), []byte(before), 0o600); err != nil {
		t.Fatal(err)
	}
	params := testscript.Params{Dir: dir, RequireUniqueNames: true, Cmds: languageCommands(commands()), Setup: setup(dev), Condition: condition}
	if !found && os.Getenv(toolchainsVar) == "" && os.Getenv(aloneVar) != "" { // in a shared process, the wait for a turn would count too
		params.Deadline = time.Now().Add(scriptTime)
	}
	testscript.Run(t, params)
}

// cmdFill replaces @WORK@ in files with the script's directory.
func cmdFill(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 1, "fill FILE...")
	for _, name := range args {
		ts.Check(os.WriteFile(ts.MkAbs(name), []byte(strings.ReplaceAll(ts.ReadFile(name), "@WORK@", ts.Getenv("WORK"))), 0o600))
	}
}

// cmdCSIPlugin copies the strict CSI plugin, and writes an image that has it.
func cmdCSIPlugin(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 3, "csiplugin PROGRAM ARCHIVE IMAGE")
	ts.Check(ts.Exec("cp", filepath.Join(filepath.Dir(binary), "csiplugin"), args[0]))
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
