package forks

import (
	"slices"
	"strings"
	"testing"
)

func TestChangesOfData(t *testing.T) {
	postgres := func(id, name string, rows int64, columns ...column) table {
		return table{ID: id, Name: name, File: id, Rows: rows, Columns: columns}
	}
	mariadb := func(name string, rows int64, columns ...column) table { return postgres(name, name, rows, columns...) }
	title, empty := column{ID: "1", Name: "title", Values: 5}, column{ID: "2", Name: "note"}
	summed := func(name string) column { return column{ID: name, Name: name, Values: 5, Sum: "77"} }
	for _, c := range []struct {
		before, after table
		lost, note    string
	}{
		{postgres("1", "a", 1), postgres("2", "a", 1), "It dropped the table a of db, which had 1 row.", ""},
		{postgres("1", "a", -1), postgres("2", "b", 0), "It dropped the table a of db, which had an unknown number of rows.", ""},
		{postgres("1", "a", 0), postgres("2", "b", 0), "", ""},
		{postgres("1", "a", -1), postgres("1", "b", -1), "", "It renamed the table a of db to b."},
		{postgres("1", "a", 5), postgres("1", "a", 0), "", "Warning: the table a of db went from 5 rows to 0."},
		{postgres("1", "a", 5), table{ID: "1", Name: "a", File: "2"}, "It emptied the table a of db, which had 5 rows.", ""},
		{postgres("1", "a", 5, title, empty), postgres("1", "a", 5, title), "", ""},
		{postgres("1", "a", 5, title), postgres("1", "a", 5, column{ID: "3"}), "It dropped the column title in a of db, which had 5 values.", ""},
		{postgres("1", "a", 5, title), postgres("1", "a", 5, column{ID: "1", Name: "b", Values: 5}), "", "It renamed the column title in a of db to b."},
		{mariadb("a", 5, summed("x")), mariadb("b", 5, summed("x")), "", "It renamed the table a of db to b."},
		{mariadb("a", 5, summed("x")), mariadb("a", 5, summed("y")), "", "It renamed the column x in a of db to y."},
		{mariadb("a", 5, summed("x"), summed("y")), mariadb("a", 5, summed("y")), "It dropped the column x in a of db, which had 5 values.", ""},
		{mariadb("a", 5, summed("x")), mariadb("a", 5, empty), "It dropped or renamed the column x in a of db, which had 5 values.", ""},
	} {
		var got changes
		got.compare("db", []table{c.before}, []table{c.after})
		if strings.Join(got.lost, " ") != c.lost || strings.Join(got.notes, " ") != c.note {
			t.Errorf("from %v to %v: lost %q and notes %q, want %q and %q", c.before, c.after, got.lost, got.notes, c.lost, c.note)
		}
	}
}

func TestAFailedSurveyDoesNotPass(t *testing.T) {
	var c changes
	c.compare("empty", readSurvey(""), readSurvey(""))
	c.compare("broken", readSurvey("{}\n{"), readSurvey(""))
	if want := []string{"The tables of broken could not be compared."}; !slices.Equal(c.lost, want) {
		t.Errorf("lost = %q, want %q", c.lost, want)
	}
}
