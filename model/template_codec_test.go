package model

import (
	"bytes"
	"reflect"
	"testing"
	"time"

	"github.com/tinylib/msgp/msgp"
)

// The last release reads ErrMissingKey as a plain bool, and drops fields that it does not know. Its state hash agrees only if it loses nothing.
func TestTemplateIsStoredWithTheSameFields(t *testing.T) {
	for _, option := range []*bool{nil, new(false), new(true)} {
		for _, grace := range []time.Duration{0, time.Minute} {
			in, out := NewTemplate(), new(Template)
			in.ErrMissingKey, in.VaultGrace = option, grace
			stored, _ := in.MarshalMsg(nil)
			if _, err := out.UnmarshalMsg(stored); err != nil || !reflect.DeepEqual(in, out) {
				t.Errorf("%+v came back as %+v, %v", in, out, err)
			}
			fields, _, err := msgp.ReadMapStrIntfBytes(stored, nil)
			if err != nil || len(fields) != 17 || fields["ErrMissingKey"] != (option != nil && *option) {
				t.Errorf("%+v is stored as %v, %v", in, fields, err)
			}
			if plain, _ := (*StoredTemplate)(in).MarshalMsg(nil); option != nil && !bytes.Equal(plain, stored) {
				t.Errorf("%+v, which has the option, is not stored as it is", in)
			}
		}
	}
}
