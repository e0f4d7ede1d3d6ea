package apply

import (
	"fmt"
	"strings"
	"testing"
)

func TestDomainPort(t *testing.T) {
	for _, c := range []struct {
		options Container
		exposed []int // nil: the image is not known
		want    string
	}{
		{Container{}, []int{3000}, "3000"},
		{Container{}, []int{80, 443}, "80"},
		{Container{}, nil, "80"},
		{Container{}, []int{}, "declares no port"},
		{Container{}, []int{22, 3000}, "has the ports 22, 3000"},
		{Container{Ports: []string{"8080:9000"}}, []int{80}, "9000"},
		{Container{DomainPort: 81}, []int{80}, "81"},
		{Container{Once: true}, []int{80}, "leave out -once"},
		{Container{Domains: []string{"https://a.com"}}, []int{80}, "leave out the scheme"},
		{Container{Domains: []string{"auto,a.com"}}, []int{80}, "either host names"},
	} {
		if c.options.Domains == nil {
			c.options.Domains = []string{"a.com"}
		}
		err := c.options.ChooseDomainPort(func(string) ([]int, bool) { return c.exposed, c.exposed != nil })
		if got := fmt.Sprint(c.options.DomainPort); got != c.want && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%+v with %v: port %s, %v; want %s", c.options, c.exposed, got, err, c.want)
		}
	}
}
