//go:build !linux

package tree

import (
	"context"
	"errors"
	"os"
)

var errNeedsLinux = errors.New("the files of a volume can only be read and written on Linux")

// Directory is a Source that fails on this system.
type Directory struct{ warnings }

// Dir returns the tree at path.
func Dir(string) *Directory { return new(Directory) }

// Entries implements Source.
func (*Directory) Entries(context.Context) Listing {
	return func(yield func(*Entry, error) bool) { yield(nil, errNeedsLinux) }
}

// Open implements Source.
func (*Directory) Open(*Entry) (*os.File, error) { return nil, errNeedsLinux }

// Writer builds a tree on Linux.
type Writer struct{ warnings }

// NewWriter fails on this system.
func NewWriter(string) (*Writer, error) { return nil, errNeedsLinux }

// ResumeWriter fails on this system.
func ResumeWriter(string) (*Writer, error) { return nil, errNeedsLinux }

// WriteAt fails on this system.
func (*Writer) WriteAt(string, []byte, int64) error { return errNeedsLinux }

// Add fails on this system.
func (*Writer) Add(*Entry) (*os.File, error) { return nil, errNeedsLinux }

// Abort does nothing on this system.
func (*Writer) Abort() {}

// Close fails on this system.
func (*Writer) Close() error { return errNeedsLinux }
