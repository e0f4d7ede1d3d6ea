package postgres

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// SettingsFile is the file in a data directory that ALTER SYSTEM writes.
const SettingsFile = "postgresql.auto.conf"

// ParseSettings returns the values in a SettingsFile by their names.
func ParseSettings(text string) map[string]string {
	values := map[string]string{}
	for line := range strings.Lines(text) {
		if name, value, found := strings.Cut(line, "="); found && !strings.HasPrefix(line, "#") {
			values[strings.ToLower(strings.TrimSpace(name))] = strings.Trim(value, " \t\r\n'")
		}
	}
	return values
}

// CheckReachable refuses the settings with which a server would start, but which keep its apps, steppe db shell or its replica away.
func CheckReachable(values map[string]string, hasReplica bool) error {
	const (
		ownerWrites = 0o200
		// leastSenders is what the first copy for a replica takes.
		leastSenders = 2
	)
	isBelow := func(value string, least int64) bool {
		number, err := strconv.ParseInt(value, 0, 32)
		return err == nil && number < least
	}
	isAnyAddress := func(address string) bool {
		return slices.Contains([]string{"*", "0.0.0.0"}, strings.TrimSpace(address))
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		value, works := values[name], true
		switch name {
		case "port":
			works = value == strconv.Itoa(Port)
		case "listen_addresses":
			works = slices.ContainsFunc(strings.Split(value, ","), isAnyAddress)
		case "unix_socket_directories":
			works = strings.Trim(value, `"`) != ""
		case "unix_socket_permissions":
			mode, err := strconv.ParseUint(value, 0, 32)
			works = err != nil || mode&ownerWrites != 0
		case "db_user_namespace":
			works = slices.Contains([]string{"off", "false", "no", "0"}, strings.ToLower(value))
		case "max_wal_senders":
			works = !hasReplica || !isBelow(value, leastSenders)
		case "max_replication_slots":
			works = !hasReplica || !isBelow(value, 1)
		case "wal_level":
			works = !hasReplica || !strings.EqualFold(value, "minimal")
		}
		if !works {
			return fmt.Errorf("with %s = '%s', the server could not be reached", name, value)
		}
	}
	return nil
}
