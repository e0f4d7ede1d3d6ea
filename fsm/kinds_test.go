package fsm

import "testing"

func TestKindsMatchTheirCommands(t *testing.T) {
	for number, k := range kinds {
		body := blank(k.command).(Body)
		if KindOf(body) != number && number != KindWriteObjects { // an empty write counts as a deletion
			t.Errorf("%T is listed as kind %d, want %d", body, number, KindOf(body))
		}
	}
}
