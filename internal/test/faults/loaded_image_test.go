package faults

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/join"
)

// awaitHolders waits until so many ready nodes hold the only loaded image, and returns the machines that do not.
func (m *machines) awaitHolders(want int) (others []*Agent) {
	m.t.Helper()
	m.Await("the image has its holders", Patience, func() error {
		list, err := m.server.API.Images().Loaded(short())
		if err != nil || len(list) != 1 {
			return fmt.Errorf("%d images, want 1: %v", len(list), err)
		}
		if len(list[0].Holders) != want {
			return fmt.Errorf("image = %+v, want %d holders", list[0], want)
		}
		others = slices.DeleteFunc(slices.Clone(m.all), func(a *Agent) bool {
			return slices.ContainsFunc(list[0].Holders, func(h images.Holder) bool { return h.Name == a.Name })
		})
		return nil
	})
	return others
}

func servesPage(port string) error {
	client := http.Client{Timeout: Patience, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://127.0.0.1:" + port + "/shop")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); string(body) != "page /shop\n" {
		return fmt.Errorf("body = %q (%v), want the page", body, err)
	}
	return nil
}

const sharedGuest = "../e2e/testdata/guest"

// guestProgram builds the program for a test's containers, and makes the test parallel.
func guestProgram(t *testing.T) (program string) {
	tier.Needs(t, tier.Root)
	t.Parallel()
	return buildProgram(t, sharedGuest)
}

// twoSites returns the guest program, a cluster of one machine, and other machines that share its bucket.
func twoSites(t *testing.T) (program string, old, next *machines) {
	program = guestProgram(t)
	old, next = newMachines(t), newMachines(t)
	old.environment = []string{"AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=secret", "AWS_REGION=here", "AWS_ENDPOINT_URL=" + fakeS3(t)}
	next.environment = old.environment
	old.init(old.all[0])
	return program, old, next
}

func TestLoadedImageOutlivesAllMachines(t *testing.T) {
	tier.CI(t)
	program, old, next := twoSites(t)
	must(0, WriteImage(program+".tar", "localhost/shop:1", program))
	awaitOutput(old.Site, old.server, "localhost/shop:1", "image", "load", program+".tar")
	must(0, os.Remove(program+".tar"))

	t.Log("of two new machines one becomes a holder, and the other fetches the image for a task")
	old.joinOthers()
	other := old.awaitHolders(images.Copies)[0]
	var holders []string
	for _, a := range slices.DeleteFunc(slices.Clone(old.all), func(a *Agent) bool { return a == other }) {
		holders = append(holders, "-lose", a.Name)
	}
	const port = "18431" // the kernel could give one of its ephemeral ports to another test while the app is down
	serveShop(old, other, "localhost/shop:1", port)
	old.says(old.server, false, "steppe image load", append([]string{"whatif"}, holders...)...)
	restoreShop(t, old, next, other, port)
}

func TestBuiltImageOutlivesItsBuilder(t *testing.T) {
	tier.CI(t)
	program, old, next := twoSites(t)
	builder, late := old.all[1], old.all[2]
	must(0, WriteImage(program+".tar", "localhost/base:1", program))
	awaitOutput(old.Site, old.server, "localhost/base:1", "image", "load", program+".tar")
	old.machine = builder
	old.join(join.Client)
	must(old.server.CLI("node", "eligibility", "-disable", old.server.Name))
	dir := t.TempDir()
	must(0, os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte("FROM localhost/base:1\n"+`RUN ["guest", "write", "/file", "text"]`), 0o600))
	awaitOutput(old.Site, old.server, "runs on "+builder.Name, "build", "-t", "localhost/shop:1", dir)

	t.Log("the builder is lost at once, and another machine joins")
	old.kill(builder)
	must(old.server.CLI("image", "delete", "localhost/base:1"))
	old.machine = late
	old.join(join.Client)
	const port = "18432"
	serveShop(old, late, "localhost/shop:1", port)
	old.all = slices.Delete(old.all, 1, 2)
	next.all = slices.Delete(next.all, 1, 2)
	restoreShop(t, old, next, late, port)
}

func serveShop(old *machines, other *Agent, image, port string) {
	job := old.Script("shop", model.JobTypeService, "docker", 1, "")
	job.Constraints = []*model.Constraint{{LTarget: "${node.unique.name}", Operand: "=", RTarget: other.Name}}
	task := job.TaskGroups[0].Tasks[0]
	task.Config = map[string]any{"image": image, "network_mode": "host", "command": "guest", "args": []string{"page", port}}
	task.Resources.MemoryMB = 64
	old.server.Register(job)
	old.Await("the app serves", Patience, func() error { return servesPage(port) })
}

// restoreShop brings the app back from a backup, on a machine with the name of its old one.
func restoreShop(t *testing.T, old, next *machines, other *Agent, port string) {
	keyFile := filepath.Join(next.dir, "backup.key")
	must(0, os.WriteFile(keyFile, []byte(printedKey(must(old.server.CLI("backup", "init", bucket)))), 0o600))
	must(old.server.CLI("backup", "run"))
	old.says(old.server, true, "are whole", "backup", "verify")

	t.Log("all machines are lost, and one new one has only the bucket")
	for _, a := range old.all {
		old.kill(a)
	}
	must(0, old.killAll())
	if servesPage(port) == nil {
		t.Fatal("the app has survived its machine")
	}
	next.init(next.all[slices.Index(old.all, other)], "-restore", bucket, "-key-file", keyFile)
	if list := must(next.server.API.Images().Loaded(short())); !list[0].BackedUp {
		t.Errorf("the restored cluster does not know that its backup has the image: %+v", list[0])
	}
	must(next.server.CLI("backup", "resume", "-yes"))
	next.Await("the app serves again", Patience, func() error {
		if err := servesPage(port); err != nil {
			why, _ := next.server.CLI("explain", "shop")
			return fmt.Errorf("%w\n%s", err, why)
		}
		return nil
	})
	next.awaitHolders(1)
	must(next.server.CLI("job", "stop", "shop"))
}
