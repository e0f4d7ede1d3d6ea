//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/steppe-project/steppe/drivers/storage/backup"
)

func compareInBucket() {
	// Adding files with random names over time spreads the files of one directory across different packs.
	const backups = 10
	data := newPrograms()
	compareRestores("small files", backups, func(dir string) {
		for range *uploads / backups {
			writeFile(filepath.Join(dir, fmt.Sprintf("%02x/%x", rand.N(256), rand.Uint64())), data, 1+rand.Int64N(20_000))
		}
	})
	compareRestores("large file", 1, func(dir string) { writePrograms(dir, *bucketMB, *bucketMB) })
}

// compareRestores has each tool back up a volume as it grows, and prints the median time of a restore from a distant bucket.
func compareRestores(name string, backups int, grow func(dir string)) {
	objects := s3mem.New()
	check(objects.CreateBucket("bench"))
	service := gofakes3.New(objects).Server()
	var distant atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if distant.Load() {
			time.Sleep(*delay)
		}
		service.ServeHTTP(w, r)
	}))
	defer server.Close()
	check(os.Setenv("AWS_ENDPOINT_URL_S3", server.URL))
	for _, variable := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_DEFAULT_REGION"} {
		check(os.Setenv(variable, "bench"))
	}
	volume, restored := filepath.Join(work, "volume"), filepath.Join(work, "restored")
	for i := range backups {
		grow(volume)
		for _, t := range tools {
			if i == 0 {
				t.run("init", "s3://bench/"+t.name, volume)
			}
			t.run("backup", "s3://bench/"+t.name, volume)
		}
	}
	distant.Store(true)
	want, times := fingerprint(volume), map[string][]float64{}
	for round := range *rounds {
		for _, t := range tools {
			// All are removed at the end, because ext4 is slow to make files where others were just deleted.
			dir := filepath.Join(restored, fmt.Sprint(t.name, round))
			ms, _ := t.run("restore", "s3://bench/"+t.name, dir)
			times[t.name] = append(times[t.name], ms)
			if t.name == "Steppe" && fingerprint(dir) != want {
				check(fmt.Errorf("the volume with %s has not come back as it was", name))
			}
		}
	}
	for _, t := range tools {
		slices.Sort(times[t.name])
		fmt.Printf("| %s from a bucket, %s | %.1f ms |\n", name, t.name, times[t.name][*rounds/2])
	}
	check(errors.Join(os.RemoveAll(volume), os.RemoveAll(restored)))
}

// measurePause backs up a volume twice while a busy loop runs on each processor, and prints the longer of the two times for
// which its writers were paused.
func measurePause() {
	volume := filepath.Join(work, "volume")
	writeMany(volume, *unchanged)
	ctx, stop := context.WithCancel(context.Background())
	for range runtime.NumCPU() {
		loop := exec.CommandContext(ctx, "sh", "-c", "while :; do :; done")
		loop.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		check(loop.Start())
		defer loop.Wait()
	}
	defer stop()
	site := must(backup.Create(ctx, backup.Dir(filepath.Join(work, "pause")), backup.Key{}))
	var longest time.Duration
	for range 2 {
		longest = max(longest, must(save(ctx, site.Repository(backup.VolumeRepository("bench")), volume)))
	}
	fmt.Printf("| pause for unchanged files | %.1f ms |\n", longest.Seconds()*1000)
}
