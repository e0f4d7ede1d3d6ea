//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"time"

	"github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/drivers/storage/tree"
)

// runEngine does what the leader and a node do for one volume, in one process, and prints its peak memory in kB.
func runEngine(verb, address, dir string) error {
	ctx, key, name := context.Background(), backup.Key{}, backup.VolumeRepository("bench")
	store := must(backup.Open(address, backup.S3FromEnv()))
	if verb == "init" {
		_, err := backup.Create(ctx, store, key)
		return err
	}
	site, err := backup.OpenSite(ctx, store, key)
	if err != nil {
		return err
	}
	node, leader := net.Pipe()
	var server sync.WaitGroup
	server.Go(func() { check(backup.Serve(ctx, site.StoreOf(name), leader)) })
	defer server.Wait()
	defer node.Close()
	repository := backup.NewRepository(backup.Remote(node), site.KeyOf(name))
	if verb == "backup" {
		err = save(ctx, repository, dir)
	} else {
		backups := must(repository.List(ctx))
		err = repository.Restore(ctx, backups[len(backups)-1].ID, dir, nil)
	}
	fmt.Printf("%s\n", regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(must(os.ReadFile("/proc/self/status")))[1])
	return err
}

// save backs up dir. This process stands in for the volume's writers.
func save(ctx context.Context, repository *backup.Repository, dir string) error {
	writers := tree.Writers{
		Processes: func() ([]int, error) { return []int{os.Getpid()}, nil },
		Pause:     func(ctx context.Context, read func(context.Context) error) error { return read(ctx) },
	}
	var staged *tree.Staged
	_, err := repository.Save(ctx, backup.Input{
		Live: tree.Dir(dir), Scratch: filepath.Dir(dir),
		Quiet: func(known tree.Listing) (_ tree.Source, _ time.Time, err error) {
			staged, err = tree.Stage(ctx, tree.Dir(dir), must(os.MkdirTemp(filepath.Dir(dir), "stage")), known, writers)
			return staged, time.Now(), err
		},
	})
	if staged == nil {
		return err
	}
	return errors.Join(err, staged.Close())
}
