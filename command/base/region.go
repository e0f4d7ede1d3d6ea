package base

import (
	"bytes"
	"io"
	"sync"
)

// InRegion returns an IO for one of several regions that a command works on. Its lines begin with the region's name.
func (o *IO) InRegion(name string) *IO {
	in := *o
	in.Client, in.Live = o.Client.WithRegion(name), false
	in.Out = &prefixed{to: o.Out, prefix: Clean(name) + ": "}
	in.Err = &prefixed{to: o.Err, prefix: Clean(name) + ": "}
	return &in
}

// writing keeps the lines of regions apart that are worked on at the same time.
var writing sync.Mutex

type prefixed struct {
	to     io.Writer
	prefix string
	begun  bool // the last line is not finished
}

func (w *prefixed) Write(p []byte) (int, error) {
	writing.Lock()
	defer writing.Unlock()
	var out []byte
	for line := range bytes.Lines(p) {
		if !w.begun && line[0] != '\n' {
			out = append(out, w.prefix...)
		}
		out = append(out, line...)
		w.begun = line[len(line)-1] != '\n'
	}
	_, err := w.to.Write(out)
	return len(p), err
}
