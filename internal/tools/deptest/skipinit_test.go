package deptest

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The network plugin must not use a package whose initialization it skips.
func TestNetworkPluginNeedsNothingThatIsSkipped(t *testing.T) {
	source, err := os.ReadFile("../../skipinit/skipinit.go")
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("go", "list", "-deps", module+"drivers/network/bridge", module+"internal/memtrim")
	cmd.Env = append(os.Environ(), "GOOS=linux")
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	needed := strings.Fields(string(out))
	skipped := regexp.MustCompile(`go:linkname \w+ (\S+)\.\.inittask`).FindAllStringSubmatch(string(source), -1)
	if len(skipped) == 0 {
		t.Fatal("internal/skipinit names no package")
	}
	for _, found := range skipped {
		name := found[1]
		if slices.Contains(needed, name) && name != "google.golang.org/protobuf/reflect/protodesc" { // gRPC imports it
			t.Errorf("the network plugin imports %s: take it out of internal/skipinit", name)
		}
	}
}
