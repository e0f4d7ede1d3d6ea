package base

import (
	"cmp"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model"
)

// ReadFile reads a file, or standard input for "-", up to the given size limit.
func (o *IO) ReadFile(path string, most int64) ([]byte, error) {
	in := o.In
	if path != "-" {
		f, err := confine.Open(filepath.Clean(path))
		if err != nil {
			return nil, model.Errorf(model.CodeInvalid, "%w", err)
		}
		defer f.Close()
		in = f
	}
	src, err := io.ReadAll(io.LimitReader(in, most+1))
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "reading %s: %w", path, err)
	}
	if int64(len(src)) > most {
		return nil, model.Errorf(model.CodeInvalid, "%s is larger than the limit of %s", path, Bytes(most))
	}
	return src, nil
}

// ReadText is ReadFile for a text, which it returns as UTF-8 with \n line ends.
func (o *IO) ReadText(path string, most int64) (string, error) {
	src, err := o.ReadFile(path, most)
	if err != nil {
		return "", err
	}
	if path == "-" {
		path = "standard input"
	}
	if src, err = textfile.Decode(path, src); err != nil {
		return "", model.Errorf(model.CodeInvalid, "%w", err)
	}
	return string(src), nil
}

// ReadKey reads the key that encrypts the cluster's variables from a file, or from standard input for "-".
func (o *IO) ReadKey(path string) (string, error) {
	text, err := o.ReadText(path, 256<<10)
	key := strings.TrimSpace(text)
	if err == nil && !regexp.MustCompile(`^(steppe-[\w-]+ ?)+$`).MatchString(key) {
		err = model.Errorf(model.CodeInvalid, "%s is not a key file from steppe var key export", path)
	}
	return key, err
}

// WriteNew writes a file that does not exist yet.
func WriteNew(path, text string) error { return writeNew(path, text, 0o644) }

// WritePrivate writes a file that does not exist yet, and that only its owner may read.
func WritePrivate(path, text string) error { return writeNew(path, text, 0o600) }

func writeNew(path, text string, mode os.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if os.IsExist(err) {
		return model.Errorf(model.CodeConflict, "%s exists: it was left alone", path)
	}
	if err != nil {
		return err
	}
	if _, err = f.WriteString(text); err == nil {
		err = f.Sync()
	}
	return cmp.Or(err, f.Close())
}

// Pairs returns the keys and values of a map, one a row, in order.
func Pairs(m map[string]string) [][]string {
	return seq.Map(seq.SortedKeys(m), func(k string) []string { return []string{k, m[k]} })
}
