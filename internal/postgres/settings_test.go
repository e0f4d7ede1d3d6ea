package postgres

import "testing"

func TestOnlyAPairNeedsTheSettingsOfReplication(t *testing.T) {
	for line, suitsAPair := range map[string]bool{
		"max_wal_senders = '0'": false, "max_wal_senders = '1'": false, "max_wal_senders = '2'": true,
		"max_replication_slots = '0'": false, "max_replication_slots = '1'": true,
		"wal_level = 'MINIMAL'": false, "wal_level = 'logical'": true,
	} {
		if err := CheckReachable(ParseSettings(line), true); (err == nil) != suitsAPair {
			t.Errorf("%s, in a pair: %v", line, err)
		}
		if err := CheckReachable(ParseSettings(line), false); err != nil {
			t.Errorf("%s, without a replica: %v", line, err)
		}
	}
}
