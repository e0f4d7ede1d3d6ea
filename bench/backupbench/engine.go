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
	if verb == "init" {
		_, err := backup.Create(ctx, backup.Dir(address), key)
		return err
	}
	site, err := backup.OpenSite(ctx, backup.Dir(address), key)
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

func save(ctx context.Context, repository *backup.Repository, dir string) error {
	var staged *tree.Staged
	_, err := repository.Save(ctx, backup.Input{
		Live: tree.Dir(dir), Scratch: filepath.Dir(dir),
		Quiet: func(known tree.Listing) (_ tree.Source, _ time.Time, err error) {
			noWriters := func(ctx context.Context, work func(context.Context) error) error { return work(ctx) }
			staged, err = tree.Stage(ctx, tree.Dir(dir), must(os.MkdirTemp(filepath.Dir(dir), "stage")), known, tree.Writers{Pause: noWriters})
			return staged, time.Now(), err
		},
	})
	if staged == nil {
		return err
	}
	return errors.Join(err, staged.Close())
}
