package model

import (
	"net/netip"
	"testing"
)

func TestMetadataServicesAreNodeLocal(t *testing.T) {
	for text, want := range map[string]bool{
		"169.254.169.254": true, "fd00:ec2::254": true, "64:ff9b::a9fe:a9fe": true, "fd00:1::254": false, "2001:db8::1": false, "10.0.0.1": false,
	} {
		if got := NodeLocal(netip.MustParseAddr(text)); got != want {
			t.Errorf("%s: got %t, want %t", text, got, want)
		}
	}
}
