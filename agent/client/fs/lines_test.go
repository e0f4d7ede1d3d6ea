package fs

import (
	"encoding/binary"
	"os"
	"slices"
	"strings"
	"testing"
)

// logRoot returns an allocation's directory with the given files among its logs.
func logRoot(t *testing.T, files map[string]string) *os.Root {
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = root.Close() })
	if err := root.MkdirAll(logDir, 0o755); err != nil {
		t.Fatal(err)
	}
	for name, data := range files {
		if err := root.WriteFile(logDir+"/"+name, []byte(data), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

// allLines reads stdout of the task t to its end. It notes each gap as a line.
func allLines(t *testing.T, root *os.Root, budget int, over bool) (texts []string, times []int64) {
	r := LinesRequest{Task: "t", Type: "stdout", Budget: budget, Over: over}
	for more := true; more; {
		got, err := ReadLines(root, r)
		if err != nil {
			t.Fatal(err)
		}
		if got.From != r.From {
			texts = append(texts, "(gap)")
		}
		for _, line := range got.Lines {
			texts = append(texts, string(line.Text))
			times = append(times, line.Time)
		}
		r.From = got.To
		more = got.More
	}
	return texts, times
}

func TestReadLines(t *testing.T) {
	long := strings.Repeat("x", MaxLine-1)
	for name, c := range map[string]struct {
		files map[string]string
		over  bool
		want  []string
	}{
		"a line in two files":       {map[string]string{"t.stdout.0": "a\n\nb", "t.stdout.1": "c\n"}, false, []string{"a", "", "bc"}},
		"an open line waits":        {map[string]string{"t.stdout.0": "a\nb"}, false, []string{"a"}},
		"until the task ends":       {map[string]string{"t.stdout.0": "a\nb"}, true, []string{"a", "b"}},
		"gaps":                      {map[string]string{"t.stdout.2": "a\nb", "t.stdout.4": "c\n"}, false, []string{"(gap)", "a", "b", "(gap)", "c"}},
		"the longest line":          {map[string]string{"t.stdout.0": long + "y\n"}, false, []string{long + "y"}},
		"a cut keeps letters whole": {map[string]string{"t.stdout.0": long + "é\n"}, false, []string{long, "é"}},
		"no files":                  {nil, true, nil},
	} {
		for _, budget := range []int{1, 1 << 20} {
			if got, _ := allLines(t, logRoot(t, c.files), budget, c.over); !slices.Equal(got, c.want) {
				t.Errorf("%s, budget %d: %.20q, want %.20q", name, budget, got, c.want)
			}
		}
	}
}

func TestLinesHaveDistinctTimesWhateverTheBudget(t *testing.T) {
	var index []byte
	for _, n := range []uint64{0, 1000, 5, 2000} {
		index = binary.LittleEndian.AppendUint64(index, n)
	}
	root := logRoot(t, map[string]string{"t.stdout.0": "a\na\nbb\nc\n", ".t.out-times.0": string(index)})
	for _, budget := range []int{1, 1 << 20} {
		if _, times := allLines(t, root, budget, false); !slices.Equal(times, []int64{1000, 1001, 1002, 2000}) {
			t.Errorf("budget %d: %v", budget, times)
		}
	}
}
