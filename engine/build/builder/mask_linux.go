package builder

import (
	"bytes"
	"io"
	"slices"
)

const (
	// leastSecret is the length below which a line of a secret is not hidden, since it would be all over the log.
	leastSecret = 4
	// longLine is the length at which a line is written without its end.
	longLine = 64 << 10
)

// mask writes a log in which each line of a secret is replaced, however the writes divide it.
type mask struct {
	out     io.Writer
	secrets [][]byte // the longest first
	rest    []byte
}

func (b *build) newMask(out io.Writer) *mask {
	m := &mask{out: out}
	m.add([]byte(b.input.Login.Password))
	for _, secret := range b.input.Secrets {
		m.add(secret)
	}
	for _, v := range b.input.Variables {
		if v.Secret {
			m.add([]byte(v.Value))
		}
	}
	slices.SortFunc(m.secrets, func(a, b []byte) int { return len(b) - len(a) })
	return m
}

func (m *mask) add(secret []byte) {
	for line := range bytes.FieldsFuncSeq(secret, func(r rune) bool { return r == '\n' || r == '\r' || r == '\ufeff' }) {
		_, value, _ := bytes.Cut(line, []byte("=")) // a program prints a value of .npmrc or .env without its name
		for _, text := range [][]byte{line, value} {
			if text = bytes.Trim(text, " \t\"'"); len(text) >= leastSecret {
				m.secrets = append(m.secrets, text)
			}
		}
	}
}

func (m *mask) apply(text []byte) []byte {
	for _, secret := range m.secrets {
		text = bytes.ReplaceAll(text, secret, []byte("***"))
	}
	return text
}

// Write implements io.Writer.
func (m *mask) Write(p []byte) (int, error) {
	end := 0
	if last := bytes.LastIndexAny(p, "\r\n"); last >= 0 {
		end = len(m.rest) + last + 1
	}
	m.rest = append(m.rest, p...)
	if len(m.rest)-end > longLine {
		m.rest = m.apply(m.rest)
		end = len(m.rest)
		if len(m.secrets) > 0 {
			end = max(0, end-len(m.secrets[0]))
		}
	}
	_, err := m.out.Write(m.apply(m.rest[:end]))
	m.rest = m.rest[end:]
	return len(p), err
}

// Close writes and ends the last line.
func (m *mask) Close() (err error) {
	if len(m.rest) > 0 {
		_, err = m.Write([]byte("\n"))
	}
	return err
}
