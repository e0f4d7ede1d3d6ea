package ipnet

import (
	"fmt"
	"testing"
)

func TestLinksAgreeWithTheStandardLibrary(t *testing.T) {
	links, err := Links()
	if err != nil || len(links) == 0 {
		t.Fatalf("got %v, %v", links, err)
	}
	loopback := links[0] // other links may come and go meanwhile
	if want, err := loopback.Addrs(); err != nil || fmt.Sprint(loopback.Prefixes) != fmt.Sprint(want) {
		t.Errorf("%s has %v, want %v: %v", loopback.Name, loopback.Prefixes, want, err)
	}
}
