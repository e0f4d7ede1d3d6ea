package alloc

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

func TestParseSince(t *testing.T) {
	now := time.Date(2030, 5, 10, 12, 0, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]time.Duration{
		"90s": 90 * time.Second, "1H": time.Hour, "2d": 48 * time.Hour, "2030-05-10": 12 * time.Hour,
		"2030-05-10 11:30": 30 * time.Minute, "2030-05-10T10:59:59.500000000Z": time.Second / 2,
	} {
		if got, err := parseTime("-since", text, now); err != nil || now.Sub(time.Unix(0, got)) != want {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"10", "-5m", "soon"} {
		if _, err := parseTime("-since", text, now); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}

func TestPrefixedLinesStayWhole(t *testing.T) {
	var out strings.Builder
	p := &printer{o: &base.IO{Out: &out, Err: &out}, logs: &logs{}}
	a := &source{alloc: &model.AllocListStub{ID: "a", JobID: "j", Name: "j.g[0]"}}
	b := &source{alloc: &model.AllocListStub{ID: "b", JobID: "j", Name: "j.g[10]"}}
	p.add([]*source{a, b})
	p.print(a, api.OutputChunk{Data: []byte("o")})
	p.print(b, api.OutputChunk{Data: []byte("two\n\n")})
	p.print(a, api.OutputChunk{Data: []byte("ne\nrest")})
	p.flush(a)
	if want := "g[10] b | two\ng[10] b | \ng[0] a  | one\ng[0] a  | rest\n"; out.String() != want {
		t.Errorf("%q", &out)
	}
}

func TestLogsCannotControlTheTerminal(t *testing.T) {
	for in, want := range map[string]string{
		"plain\tü\r\n":                 "plain\tü\n",
		"\x1b[31mred\nnext":            "\x1b[31mred\x1b[0m\nnext",
		"\x1b]0;title\a\x1b[2J":        `\x1b]0;title\x07\x1b[2J`,
		"\u009b2J\x9b\b\x1b[":          `\xc2\x9b2J\x9b\x08\x1b[`,
		"==> false\na ==> b":           "==\\> false\na ==> b",
		"x\r=\x1b[0m=\u200b> disguise": "x\n=\x1b[0m=\u200b\\> disguise",
	} {
		for _, size := range []int{1, len(in)} {
			var out strings.Builder
			p, src := &printer{o: &base.IO{Err: &out}, logs: &logs{}}, &source{}
			for chunk := range slices.Chunk([]byte(in), size) {
				p.print(src, api.OutputChunk{Stderr: true, Data: chunk})
			}
			p.flush(src)
			if out.String() != want {
				t.Errorf("%q in chunks of %d: got %q, want %q", in, size, &out, want)
			}
		}
	}
}

func TestPipedLogsStayAsTheyAre(t *testing.T) {
	const data = "==> \x1b[2J\xff\r"
	var out strings.Builder
	p := &printer{o: &base.IO{Out: &out, Err: &out}, logs: &logs{}}
	p.print(&source{}, api.OutputChunk{Data: []byte(data)})
	p.logs.raw = true
	p.print(&source{}, api.OutputChunk{Stderr: true, Data: []byte(data)})
	if out.String() != data+data {
		t.Errorf("%q", &out)
	}
}
