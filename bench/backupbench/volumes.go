//go:build linux

package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

// programs is an endless, non-repeating stream that compresses like machine code. It replays this program's binary with a
// different byte substitution each time.
type programs struct {
	code    []byte
	at      int
	mapping []int
}

func newPrograms() *programs { return &programs{code: must(os.ReadFile(must(os.Executable())))} }

func (p *programs) Read(b []byte) (int, error) {
	if p.at == 0 {
		p.mapping = rand.Perm(256)
	}
	n := copy(b, p.code[p.at:])
	for i, c := range b[:n] {
		b[i] = byte(p.mapping[c])
	}
	p.at = (p.at + n) % len(p.code)
	return n, nil
}

func writeFile(name string, from io.Reader, size int64) {
	check(os.MkdirAll(filepath.Dir(name), 0o755))
	f := must(os.Create(name))
	must(io.CopyN(f, from, size))
	check(f.Close())
}

func writePrograms(dir string, totalMB, eachMB int) {
	data := newPrograms()
	for i := range totalMB / eachMB {
		writeFile(filepath.Join(dir, fmt.Sprint("program-", i)), data, int64(eachMB)*1e6)
	}
}

func writeMany(dir string, count int) {
	data := newPrograms()
	for i := range count {
		writeFile(filepath.Join(dir, fmt.Sprint(i/500), fmt.Sprint("upload-", i)), data, 1+rand.Int64N(4000))
	}
}

// writeOddities adds special cases to a test volume: unusual owners, modes and times, links, a sparse file and an extended attribute.
func writeOddities(dir string) {
	file := filepath.Join(dir, "odd", "sparse")
	writeFile(file, newPrograms(), 5000)
	check(errors.Join(
		os.Truncate(file, 4<<20), os.Link(file, file+"-link"), os.Symlink("/etc", file+"-symlink"), os.Chown(file, 70, 71),
		os.Chmod(file, 0o750|os.ModeSetgid), unix.Setxattr(file, "user.note", []byte("kept"), 0), os.Chtimes(file, time.Time{}, time.Unix(1e9, 1)),
	))
}

// fingerprint summarizes the content and metadata of a directory tree, including whether the sparse test file still has its hole.
func fingerprint(dir string) string {
	sum := sha256.New()
	source := tree.Dir(dir)
	for e, err := range source.Entries(context.Background()) {
		check(err)
		if e.HasData() {
			f := must(source.Open(e))
			must(io.Copy(sum, f))
			if e.Path == "odd/sparse" {
				data, _ := tree.NextData(f, 1<<20, e.Size)
				fmt.Fprint(sum, data)
			}
			check(f.Close())
		}
		e.Version = tree.Version{}
		sum.Write(tree.AppendEntry(nil, e))
	}
	return string(sum.Sum(nil))
}
