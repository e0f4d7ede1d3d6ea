package faults

import (
	"archive/tar"
	"compress/gzip"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/test/tier"
)

const forgetful = `server {
  enabled                 = true
  bootstrap_expect        = 1
  job_gc_interval         = "1s"
  trash_gc_threshold      = "2s"
  eval_gc_threshold       = "1s"
  batch_eval_gc_threshold = "1s"
  deployment_gc_threshold = "1s"
}
client {
  enabled = true
` + options + "}\n"

// rowCounts returns the number of rows in each table of a cluster.
func rowCounts(a *Agent) map[state.Table]int {
	archive := must(a.API.Cluster().SaveSnapshot(short(), false))
	defer archive.Close()
	files := tar.NewReader(must(gzip.NewReader(archive)))
	must(files.Next()) // meta.json, which the state follows
	must(files.Next())
	const header = 24 // the magic, the index and the time
	must(io.CopyN(io.Discard, files, header))
	store := state.New()
	must(0, store.Restore(files))
	counts := store.Snapshot().Counts()
	delete(counts, state.TableRequests) // the outcomes of recent writes, which are bounded
	counts[state.TableServiceAddresses] = 0
	for address := range store.Snapshot().AllServiceAddresses() {
		if address.UnusedSince == 0 { // an unused one is reserved for model.ServiceAddressRetention, because clients may have cached it
			counts[state.TableServiceAddresses]++
		}
	}
	return counts
}

// imageFiles lists the records, layers and held blobs in a node's store of images.
func imageFiles(a *Agent) (files []string) {
	for _, dir := range []string{"images", "layers", "held"} {
		files = append(files, must(filepath.Glob(filepath.Join(a.DataDir, "images", dir, "*")))...)
	}
	return files
}

// TestDeletedAppsLeaveNothing deploys source code and Compose projects, each under a name of its own, and deletes them.
func TestDeletedAppsLeaveNothing(t *testing.T) {
	tier.CI(t)
	testDeletedAppsLeaveNothing(t, 2)
}

func TestDeletedAppsLeaveNothingAtScale(t *testing.T) {
	tier.Rotating(t, tier.Root)
	testDeletedAppsLeaveNothing(t, 500)
}

func testDeletedAppsLeaveNothing(t *testing.T, cycles int) {
	t.Parallel()
	s := NewSite(t, Namespaces)
	a := s.Agent("one", forgetful)
	a.Start()
	s.Await("the agent is ready", Patience, func() error { return a.Nodes(1) })
	cli := func(args ...string) error {
		if out, err := a.CLI(args...); err != nil {
			return fmt.Errorf("%v: %w\n%s", args, err, out)
		}
		return nil
	}
	program := buildGuest(t, "sh")
	must(0, WriteImage(program+".tar", siteImage, program))
	awaitOutput(s, a, siteImage, "image", "load", program+".tar")
	cycle := func(i int) error {
		name, dir := fmt.Sprint("app", i), t.TempDir()
		files := map[string]string{
			"Dockerfile": fmt.Sprintf("FROM %s\nCOPY page /\nENV %s=%s\nEXPOSE 80\nCMD [\"sh\"]\n", siteImage, Mark, s.tag), "page": name, "key": name,
		}
		if i%2 == 0 {
			files["compose.yaml"] = "services: {" + name + ": {build: ., secrets: [key]}}\nsecrets: {key: {file: key}}\n"
		}
		for file, text := range files {
			must(0, os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600))
		}
		if err := cli("deploy", "-name", name, "-e", "API_TOKEN=secret", dir); err != nil {
			return err
		}
		return cli("job", "delete", "-app", "-detach", name)
	}
	settled := func(check func() error) { s.Await("the apps are forgotten", 3*Patience, check) }
	must(0, cycle(-1)) // the first route and the first variable create the cluster's keys and settings
	settled(func() error {
		if rows := rowCounts(a); rows[state.TableImages] != 1 || rows[state.TableEvals]+rows[state.TableTrash]+rows[state.TableServiceAddresses] > 0 {
			return fmt.Errorf("the rows are %v", rows)
		}
		if list := must(a.CLI("image", "list")); strings.Count(list, "sha256:") != strings.Count(list, siteImage) {
			return fmt.Errorf("the node has these images:\n%s", list)
		}
		return nil
	})
	rows, files := rowCounts(a), imageFiles(a)
	var all errgroup.Group
	all.SetLimit(4) // a cycle mostly waits
	for i := range cycles {
		all.Go(func() error { return cycle(i) })
	}
	must(0, all.Wait())
	settled(func() error {
		if now := rowCounts(a); !maps.Equal(now, rows) {
			return fmt.Errorf("the rows are %v, want %v", now, rows)
		}
		if now := imageFiles(a); !slices.Equal(now, files) {
			return fmt.Errorf("the node's images are %q, want %q", now, files)
		}
		return nil
	})
	t.Logf("after %d cycles, as before them: %v, and in the store of images %q", cycles, rows, files)
}
