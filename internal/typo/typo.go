// Package typo finds the word that somebody probably meant.
package typo

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/agext/levenshtein"
)

// Closest returns the known word that is the fewest slips away from word, or "" if each is more than most away. A slip is a wrong,
// missing or added letter, or two swapped ones. Case only decides between equally near words, and after that the first wins.
func Closest(word string, known []string, most int) string {
	lower, length := strings.ToLower(word), utf8.RuneCountInString(word)
	letters := func(s string) []rune { return slices.Sorted(slices.Values([]rune(s))) }
	best, fewest, fewestCases := "", most+1, 0
	for _, k := range known {
		if length > len(k)+most { // spares the comparison of a huge word
			continue
		}
		other := strings.ToLower(k)
		distance := levenshtein.Distance(lower, other, nil)
		slips := distance
		if slips == 2 && slices.Equal(letters(lower), letters(other)) {
			slips = 1
		}
		if slips > fewest || slips >= len(k) {
			continue
		}
		if cases := levenshtein.Distance(word, k, nil) - distance; slips < fewest || cases < fewestCases {
			best, fewest, fewestCases = k, slips, cases
		}
	}
	return best
}
