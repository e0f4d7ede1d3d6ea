package written

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

// The layouts are those of https://www.sqlite.org/fileformat.html.
const (
	sqliteMagic                      = "SQLite format 3\x00"
	sqliteHeaderBytes                = 100
	logHeaderBytes, frameHeaderBytes = 32, 24
	smallestPage                     = 512
	// maxWeighed is the size above which a file is no empty database.
	maxWeighed = 16 << 20
)

// isSQLite reports whether a file of some size is a SQLite database.
func isSQLite(root *os.Root, name string, size int64) bool {
	return size%smallestPage == 0 && bytes.HasPrefix(readStart(root, name, sqliteHeaderBytes), []byte(sqliteMagic))
}

// databaseOf returns the name of the database whose journal a file would be, or else the file's own.
func databaseOf(name string) string { return cmp.Or(tree.DatabaseOf(name), name) }

// dataBytes returns how much data a file has, to choose among the copies of a folder. That is its size, except for SQLite: there an
// empty database with its log is often larger than one with rows, so only the bytes count that are set in its tables.
func dataBytes(root *os.Root, name string, size int64) int64 {
	if size > maxWeighed {
		return size
	}
	if database := databaseOf(name); database != name && isSQLite(root, database, smallestPage) {
		return 0
	}
	if !isSQLite(root, name, size) {
		return size
	}
	header := readStart(root, name, sqliteHeaderBytes)
	if len(header) < sqliteHeaderBytes {
		return size
	}
	pageBytes := int(binary.BigEndian.Uint16(header[16:]))
	if pageBytes < smallestPage { // 1 stands for 64 KiB
		pageBytes = 64 << 10
	}
	var set int64
	for number, page := range pagesOf(readStart(root, name, maxWeighed), readStart(root, name+"-wal", maxWeighed), pageBytes) {
		if number > 1 { // the first has the schema
			set += int64(len(page) - bytes.Count(page, []byte{0}))
		}
	}
	return set
}

// pagesOf returns the newest content of each page of a database, by its number.
func pagesOf(database, log []byte, pageBytes int) map[uint32][]byte {
	pages := map[uint32][]byte{}
	for number := uint32(1); len(database) >= pageBytes; number++ {
		pages[number], database = database[:pageBytes], database[pageBytes:]
	}
	frameBytes := frameHeaderBytes + pageBytes
	for at := logHeaderBytes; at+frameBytes <= len(log); at += frameBytes {
		frame := log[at : at+frameBytes]
		if !bytes.Equal(frame[8:16], log[16:24]) { // another salt: it is left from before a checkpoint
			break
		}
		pages[binary.BigEndian.Uint32(frame)] = frame[frameHeaderBytes:]
	}
	return pages
}

// readStart returns the first bytes of a file, or nothing if it cannot be read.
func readStart(root *os.Root, name string, limit int64) []byte {
	f, err := root.OpenFile("."+name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	data, _ := io.ReadAll(io.LimitReader(f, limit))
	return data
}

// removeDatabase removes a file from a directory, with its journals.
func removeDatabase(dir, file string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if databaseOf(e.Name()) == file {
			err = errors.Join(err, os.Remove(filepath.Join(dir, e.Name())))
		}
	}
	return err
}
