package pairs

import (
	"flag"
	"reflect"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
)

var (
	seeds = flag.Uint64("pairs.seeds", 1000, "how many pairs to simulate")
	from  = flag.Uint64("pairs.from", 1, "the first seed")
)

func TestAFewPairs(t *testing.T) { simulate(t, 20) }

func TestSeeds(t *testing.T) {
	tier.CI(t)
	simulate(t, *seeds)
}

func simulate(t *testing.T, count uint64) {
	var total Stats
	sums := reflect.ValueOf(&total).Elem()
	for seed := *from; seed < *from+count; seed++ {
		stats, err := Run(seed)
		if err != nil {
			t.Fatalf("%v\nreplay: go test ./sim/pairs -run TestSeeds -pairs.from %d -pairs.seeds 1", err, seed)
		}
		for i := range sums.NumField() {
			sums.Field(i).SetInt(sums.Field(i).Int() + reflect.ValueOf(stats).Field(i).Int())
		}
	}
	t.Logf("%+v", total)
	for i := range sums.NumField() {
		if count >= 100 && sums.Field(i).IsZero() {
			t.Errorf("no seed has any %s", sums.Type().Field(i).Name)
		}
	}
}
