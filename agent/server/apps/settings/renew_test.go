package settings

import "testing"

func TestAlpineIsKnownWithoutItsName(t *testing.T) {
	for image, want := range map[string]bool{
		"postgres:17": false, "postgres:17-alpine": true, "postgis/postgis:17-3.5": false, "pgvector/pgvector:pg17": false,
		"timescale/timescaledb:latest-pg17": true, "docker.io/timescale/timescaledb:2.19.3-pg17-oss@sha256:00": true,
		"timescale/timescaledb-ha:pg17": false, "timescale/timescaledb:latest-pg17-bitnami": false,
	} {
		if got := alpineImage().MatchString(image); got != want {
			t.Errorf("%s counts as Alpine: %v, want %v", image, got, want)
		}
	}
}
