package envfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/textfile"
)

// ReadFiles is Parse for the files that an option names. They count as one, so a later one overrides those before it, and may refer
// to their values. An error names its file.
func ReadFiles(names []string, dialect Dialect, known map[string]string) (*File, error) {
	file := &File{Values: map[string]string{}}
	var text []byte
	for _, name := range names {
		data, err := readFile(name)
		if err != nil {
			return nil, err
		}
		linesBefore := bytes.Count(text, []byte("\n"))
		text = append(text, data...)
		parsed, err := Parse(text, dialect, known)
		if at, ok := errors.AsType[*Error](err); ok {
			at.Line -= linesBefore
		}
		switch {
		case err == nil:
			file = parsed
		case errors.Is(err, ErrEmpty):
			file.Text = text
		default:
			return nil, fmt.Errorf("%s, %w", name, err)
		}
		if !bytes.HasSuffix(text, []byte("\n")) {
			text = append(text, '\n')
		}
	}
	return file, nil
}

// readFile decodes each file by itself, because their encodings may differ.
func readFile(name string) ([]byte, error) {
	if name == "-" {
		return nil, errors.New("-env-file needs the name of a file: for standard input, write /dev/stdin")
	}
	f, err := confine.Open(filepath.Clean(name))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, MaxBytes+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("reading %s: %w", name, err)
	case len(data) > MaxBytes:
		return nil, fmt.Errorf("%s, %w", name, errTooLarge)
	}
	return textfile.Decode(name, data)
}
