package model

import "testing"

func TestStoredFormOfStatefulConfig(t *testing.T) {
	for stored, want := range map[string]StatefulConfig{
		"\x82\xa7Ordered\xc2\xa9Partition\x00":                                          {},
		"\x83\xa7Ordered\xc2\xa9Partition\x00\xa8OnDelete\xc3":                          {OnDelete: true},
		"\x84\xa7Ordered\xc3\xa9Partition\x02\xb1ShrinkWhenHealthy\xc3\xa8OnDelete\xc3": {Ordered: true, Partition: 2, ShrinkWhenHealthy: true, OnDelete: true},
	} {
		if data, err := want.MarshalMsg(nil); err != nil || string(data) != stored {
			t.Errorf("%+v is stored as %q, %v, want %q", want, data, err, stored)
		}
		var got StatefulConfig
		if rest, err := got.UnmarshalMsg([]byte(stored)); err != nil || len(rest) > 0 || got != want {
			t.Errorf("%+v came back as %+v, with %d bytes left, %v", want, got, len(rest), err)
		}
	}
}
