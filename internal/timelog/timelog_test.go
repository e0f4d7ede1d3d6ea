package timelog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

func hour(n int) time.Time { return time.Unix(1_700_000_000, 0).Add(time.Duration(n) * time.Hour) }

func open(t *testing.T, dir string, opts Options) *Log {
	t.Helper()
	if opts.Short == nil {
		opts.Short = func() bool { return false }
	}
	l, err := Open(dir, opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// fill appends one record for each hour from one up to another.
func fill(t *testing.T, l *Log, from, to int) {
	t.Helper()
	for n := from; n < to; n++ {
		if err := l.Append(hour(n), fmt.Append(nil, n)); err != nil {
			t.Fatal(err)
		}
	}
}

// expect checks the records of all time, given as pairs of a first hour and an end, and the gaps.
func expect(t *testing.T, l *Log, spans []int, gaps ...Gap) {
	t.Helper()
	var got, want []string
	for span := range slices.Chunk(spans, 2) {
		for n := span[0]; n < span[1]; n++ {
			want = append(want, fmt.Sprint(hour(n).Unix(), " ", n))
		}
	}
	found, err := l.Scan(time.Time{}, hour(1000), func(at time.Time, data []byte) error {
		got = append(got, fmt.Sprint(at.Unix(), " ", string(data)))
		return nil
	})
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("records %v, %v; want %v", got, err, want)
	}
	if fmt.Sprint(found) != fmt.Sprint(gaps) {
		t.Errorf("gaps %v, want %v", found, gaps)
	}
}

func files(dir, pattern string) []string {
	names, _ := filepath.Glob(filepath.Join(dir, pattern))
	return names
}

func TestRecordsSurviveReopening(t *testing.T) {
	dir := t.TempDir()
	l := open(t, dir, Options{})
	fill(t, l, 0, 20)
	l.Close()
	l = open(t, dir, Options{})
	fill(t, l, 20, 30)
	expect(t, l, []int{0, 30})
	if n := len(files(dir, "*.zst")); n != 4 {
		t.Errorf("%d compressed segments, want 4", n)
	}
}

func TestScanOpensOnlyItsRange(t *testing.T) {
	dir := t.TempDir()
	l := open(t, dir, Options{})
	fill(t, l, 0, 30)
	os.Remove(files(dir, "*.zst")[0])
	var got []string
	gaps, err := l.Scan(hour(11), hour(13), func(_ time.Time, data []byte) error {
		got = append(got, string(data))
		return nil
	})
	if err != nil || len(gaps)+len(l.gaps) != 0 || !slices.Equal(got, []string{"11", "12", "13"}) {
		t.Errorf("got %v, %v, %v", got, gaps, err)
	}
}

func TestDamageLosesOnlyItself(t *testing.T) {
	dir := t.TempDir()
	l := open(t, dir, Options{})
	fill(t, l, 0, 22)
	l.Close()
	os.Truncate(files(dir, "*.zst")[1], 20)
	os.Truncate(files(dir, "*.log")[0], 3*(headerSize+2)+5)
	l = open(t, dir, Options{})
	fill(t, l, 22, 26)
	expect(t, l, []int{0, 6, 12, 21, 22, 26}, Gap{hour(6), hour(11), ReasonDamaged}, Gap{hour(20), hour(24), ReasonDamaged})
}

func TestCrashWhileCompressing(t *testing.T) {
	dir := t.TempDir()
	l := open(t, dir, Options{})
	fill(t, l, 0, 6)
	name := files(dir, "*.log")[0]
	plain, _ := os.ReadFile(name)
	fill(t, l, 6, 8)
	l.Close()
	os.WriteFile(name, plain, 0o600)
	expect(t, open(t, dir, Options{}), []int{0, 8})
}

func TestFullDisk(t *testing.T) {
	dir, short := t.TempDir(), false
	l := open(t, dir, Options{Short: func() bool { return short }})
	fill(t, l, 0, 40)
	short = true
	l.Trim(hour(40))
	for n := 40; n < 42; n++ {
		if err := l.Append(hour(n), nil); !errors.Is(err, ErrNoSpace) {
			t.Fatalf("got %v", err)
		}
	}
	short = false
	fill(t, l, 42, 44)
	l.Close()
	expect(t, open(t, dir, Options{}), []int{18, 40, 42, 44}, Gap{hour(0), hour(17), ReasonGaveWay}, Gap{hour(40), hour(41), ReasonDiskFull})
}

func TestClockStepsBack(t *testing.T) {
	l := open(t, t.TempDir(), Options{})
	fill(t, l, 0, 5)
	fill(t, l, 2, 7)
	expect(t, l, []int{0, 5, 2, 7}, Gap{hour(2), hour(4), ReasonClock})
}

func TestLimits(t *testing.T) {
	l := open(t, t.TempDir(), Options{MaxAge: 10 * time.Hour})
	l.MarkGap(Gap{hour(0), hour(1), "was away"})
	fill(t, l, 0, 30)
	l.Trim(hour(30))
	expect(t, l, []int{18, 30})
	l.Trim(hour(50))
	expect(t, l, nil)

	l = open(t, t.TempDir(), Options{MaxBytes: 1, SegmentBytes: 1 << 20})
	fill(t, l, 0, 14)
	expect(t, l, []int{12, 14}, Gap{hour(0), hour(11), ReasonSizeLimit})
}
