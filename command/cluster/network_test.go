//go:build linux

package cluster

import (
	"flag"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/mesh"
)

func TestInitChoosesAFreeRange(t *testing.T) {
	for _, c := range []struct{ given, route, chosen, says string }{
		{"", "192.168.1.0/24", mesh.DefaultRange, ""},
		{"", "10.210.0.0/16", "10.176.0.0/12", "10.208.0.0/12 overlaps 10.210.0.0/16"},
		{"", "10.0.0.0/8", "172.28.0.0/15", "10.208.0.0/12 overlaps 10.0.0.0/8"},
		{"", "0.0.0.0/0", "", "10.208.0.0/12 overlaps"},
		{"10.8.0.0/16", "10.210.0.0/16", "10.8.0.0/16", ""},
		{"10.8.0.0/16", "10.0.0.0/8", "10.8.0.0/16", "-network-range 10.8.0.0/16 overlaps 10.0.0.0/8"},
	} {
		n := firstNetwork{addresses: c.given}
		err := n.choose(func(p netip.Prefix) (string, error) {
			if p.Overlaps(netip.MustParsePrefix(c.route)) {
				return c.route, nil
			}
			return "", nil
		})
		said := n.note
		if err != nil {
			said = err.Error()
		}
		if n.addresses != c.chosen || !strings.HasPrefix(said, c.says) || (said == "") != (c.says == "") {
			t.Errorf("%+v: %q, %q", c, n.addresses, said)
		}
	}
	for _, text := range privateRanges {
		if _, err := mesh.ParseRange(text); err != nil {
			t.Error(err)
		}
	}
}

func TestInitIgnoresNoNetworkOption(t *testing.T) {
	for args, want := range map[string]string{
		"-network-range 10.8.0.0/16":                "<nil>",
		"-network-range 10.8.0.0":                   "not an IPv4 range",
		"-network-range 10.8.0.0/16 -network=false": "does not go with",
		"-network-range 10.8.0.0/16 -no-start":      "needs a running agent",
		"-network=false -restore /backups":          "the backup has the settings",
	} {
		c := Init.New().(*initCmd)
		fs := flag.NewFlagSet("", flag.PanicOnError)
		c.Flags(fs)
		_ = fs.Parse(strings.Fields(args))
		if got := fmt.Sprint(c.checkNetworkFlags()); !strings.Contains(got, want) {
			t.Errorf("%s: %s", args, got)
		}
	}
}

func TestJoinWarnsOfAnOverlap(t *testing.T) {
	for addresses, want := range map[string]bool{"": false, "10.96.0.0/14": false, mesh.DefaultRange: true} {
		var out strings.Builder
		warnOfOverlap(&base.IO{Err: &out}, addresses, func(p netip.Prefix) (string, error) {
			if p.Contains(netip.MustParseAddr("10.210.0.0")) {
				return "a route", nil
			}
			return "", nil
		})
		if strings.Contains(out.String(), "overlaps a route") != want {
			t.Errorf("%q: %s", addresses, &out)
		}
	}
}
