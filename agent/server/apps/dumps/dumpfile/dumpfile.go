// Package dumpfile reads dumps of databases as people make them, and rewrites their SQL so that it can be loaded beside live data.
//
// Contract and invariants:
//
//   - Memory does not grow with the size of a dump, or of its rows.
//   - A dump that cannot be loaded is refused with CodeInvalid, and with the command that makes one that can.
//   - Rewriting guards against accidents, not against the author of a dump, whose SQL runs with the rights of a superuser.
package dumpfile

import (
	"bufio"
	"bytes"
	"errors"
	"io"

	"github.com/steppe-project/steppe/internal/compressed"
	"github.com/steppe-project/steppe/model"
)

const bufferBytes = 128 << 10

// File is a dump that has been opened. SQL is read without a byte order mark, and with the line ends that it was made with.
type File struct {
	*bufio.Reader
	// Archive is set for pg_dump's custom and tar formats.
	Archive bool
}

// programs has the name of each engine, and the command that makes a dump of it.
var programs = map[string]struct{ name, command string }{
	"postgres": {"PostgreSQL", "pg_dump --format=custom --file=FILE DATABASE"},
	"mariadb":  {"MariaDB", "mariadb-dump --single-transaction --routines --events --result-file=FILE DATABASE"},
	"valkey":   {"Valkey", "valkey-cli --rdb FILE"},
}

// unpackers has the command that unpacks a file, by its first bytes, for the formats that package compressed lacks.
var unpackers = map[string]string{"PK\x03\x04": "unzip -p", "\x04\x22\x4d\x18": "lz4 -dc"}

const onlyGzip = "the file is packed, and only gzip is read: %s FILE | steppe db restore -yes DB"

func refuse(format string, args ...any) error {
	return model.Errorf(model.CodeInvalid, format, args...)
}

// Open looks at the beginning of a dump for an engine, which may be compressed with gzip.
func Open(r io.Reader, engine string) (*File, error) {
	in := bufio.NewReaderSize(r, bufferBytes)
	format, err := compressed.Detect(in)
	if format == compressed.Gzip {
		plain, failure := format.Open(in) // gzip has nothing to close
		if failure != nil {
			return nil, refuse("the file is not a complete dump: gzip: %v", failure)
		}
		in = bufio.NewReaderSize(unzipped{plain}, bufferBytes)
		format, err = compressed.Detect(in)
	}
	if err != nil {
		return nil, err
	}
	if format != compressed.None {
		return nil, refuse(onlyGzip, format+" -dc")
	}
	head, err := in.Peek(8 << 10)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	for magic, command := range unpackers {
		if bytes.HasPrefix(head, []byte(magic)) {
			return nil, refuse(onlyGzip, command)
		}
	}
	want := programs[engine]
	found, binary := engineOf(head)
	switch {
	case len(head) == 0:
		return nil, refuse("the file is empty, so it is not a complete dump")
	case bytes.HasPrefix(head, []byte("\xff\xfe")) || bytes.HasPrefix(head, []byte("\xfe\xff")):
		return nil, refuse("the file was converted to UTF-16, as by > in PowerShell, which damages its data. Have the program write the file: %s", want.command)
	case found != "" && found != engine:
		return nil, refuse("the file is a dump of %s, but the database is %s", programs[found].name, want.name)
	case binary:
		return &File{Reader: in, Archive: engine == "postgres"}, nil
	case engine == "valkey" || bytes.IndexByte(head[:min(len(head), 512)], 0) >= 0:
		return nil, refuse("the file is not a dump of %s. This makes one: %s", want.name, want.command)
	}
	first, _, _ := bytes.Cut(head, []byte("\n"))
	if bytes.HasPrefix(head, []byte("\xef\xbb\xbf")) {
		_, _ = in.Discard(3) // they are in the buffer
	}
	if bytes.HasSuffix(first, []byte("\r")) {
		in = bufio.NewReaderSize(unixLines{in}, bufferBytes)
	}
	return &File{Reader: in}, nil
}

// engineOf returns the engine whose program has written a file, or "" if its beginning does not tell.
func engineOf(head []byte) (engine string, binary bool) {
	begins := func(text string) bool { return bytes.HasPrefix(head, []byte(text)) }
	has := func(text string) bool { return bytes.Contains(head[:min(len(head), 256)], []byte(text)) }
	switch {
	case begins("PGDMP"), begins("toc.dat\x00"):
		return "postgres", true
	case begins("REDIS0"), begins("VALKEY0"):
		return "valkey", true
	case has("-- PostgreSQL database"):
		return "postgres", false
	case has("-- MariaDB dump"), has("-- MySQL dump"), has("/*M!"), has("/*!40"):
		return "mariadb", false
	}
	return "", false
}

// unzipped explains the errors of a damaged file.
type unzipped struct{ in io.Reader }

// Read implements io.Reader.
func (u unzipped) Read(p []byte) (int, error) {
	n, err := u.in.Read(p)
	if err != nil && !errors.Is(err, io.EOF) && !errors.As(err, new(*model.Error)) {
		err = refuse("the file is not a complete dump: gzip: %v", err)
	}
	return n, err
}

// unixLines takes back the conversion of line ends that Windows makes.
type unixLines struct{ in *bufio.Reader }

// Read implements io.Reader.
func (u unixLines) Read(p []byte) (int, error) {
	n, err := u.in.Read(p)
	text := bytes.ReplaceAll(p[:n], []byte("\r\n"), []byte("\n"))
	if n > 0 && p[n-1] == '\r' {
		if next, _ := u.in.Peek(1); string(next) == "\n" {
			text = text[:len(text)-1]
		}
	}
	return copy(p, text), err
}

// piece returns the rest of a line, or as much of it as the buffer holds. It is valid until the next read, and empty only with an error.
func piece(in *bufio.Reader) (text []byte, err error) {
	text, err = in.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) || errors.Is(err, io.EOF) && len(text) > 0 {
		err = nil
	}
	return text, err
}

func endsLine(text []byte) bool { return bytes.HasSuffix(text, []byte("\n")) }

// maxNames limits the databases, and the roles, that a dump may name.
const maxNames = 1000

var errTooManyNames = refuse("the dump names more than %d databases or roles: dump one database, without owners and privileges", maxNames)
