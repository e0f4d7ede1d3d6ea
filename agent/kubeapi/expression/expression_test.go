package expression

import (
	"context"
	"fmt"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
)

func TestResultsAndLimits(t *testing.T) {
	self := map[string]any{"name": "a-b", "text": strings.Repeat("x", 1<<20), "list": slices.Repeat([]any{int64(1)}, 2000)}
	for text, want := range map[string]string{
		`self.name.replace('-', '.').split('.').join('/') == '%s/b'.format(['a']) && self.name.indexOf('b') == 2`:                   "true",
		`sets.contains(self.list, [1]) && isIP('10.0.0.1') && self.?other.orValue(true)`:                                            "true",
		`quantity('1Gi').isGreaterThan(quantity('1G')) && url('https://a.test/b').getHost() == 'a.test' && self.list.sum() == 2000`: "true",
		`self.name.find('[b-z]') == 'b' && semver('1.2.3').minor() == 2 && !format.dns1123Label().validate(self.name).hasValue()`:   "true",
		`lists.range(1000000000).size() > 0`:                           "range|cost limit",
		`lists.range(100000).distinct().size() > 0`:                    "too large|cost limit",
		`self.other == 1`:                                              "no such key",
		`self.name`:                                                    "must be a bool",
		`self.text.replace('', self.text) != ''`:                       "too large",
		`self.list.map(i, self.text).join() != ''`:                     "too large",
		`self.list.map(i, self.text + self.text).size() > 0`:           "cost limit",
		`self.list.all(a, self.list.all(b, self.list.all(c, a == b)))`: "cost limit|take more than",
	} {
		program, err := Compile(text)
		if err != nil {
			t.Fatal(err)
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		ctx, cancel := context.WithTimeout(t.Context(), Timeout)
		got := fmt.Sprint(Eval[bool](ctx, program, map[string]any{"self": self}))
		cancel()
		runtime.ReadMemStats(&after)
		if grown := (after.Sys - before.Sys) >> 20; !regexp.MustCompile(want).MatchString(got) || grown > 100 {
			t.Errorf("%s = %s with %d MiB, want %s with at most 100", text, got, grown, want)
		}
	}
}

func TestPoliciesKeepLittleMemory(t *testing.T) {
	live := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	compile := func(text string) *Program {
		program, err := CompilePolicy(text)
		if err != nil {
			t.Fatal(err)
		}
		return program
	}
	double, variables := compile(`object + object`), map[string]any{"object": strings.Repeat("x", 1<<20)}
	before := live()
	var keeper Keeper
	var kept []any
	for range 64 {
		kept = append(kept, keeper.Value(t.Context(), double, variables))
	}
	if grown := (live() - before) >> 20; grown > 32 || !strings.Contains(fmt.Sprintf("%.99v", kept[63]), "cost limit") {
		t.Errorf("the variables take %d MiB, and the last is %.99v", grown, kept[63])
	}

	var programs []*Program
	before = live()
	for range 200 {
		programs = append(programs, compile(`object != ''`))
	}
	if each := (live() - before) / len(programs); each > 10<<10 {
		t.Errorf("an idle program takes %d bytes", each)
	}
	if passes, err := Eval[bool](t.Context(), programs[0], variables); !passes {
		t.Error(err)
	}
	runtime.KeepAlive(kept)
}
