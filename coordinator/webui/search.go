package webui

import (
	"slices"
	"strings"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// searchText builds the text that a search matches against, in lower case: a line with the name, and a line key=value for each label.
type searchText struct{ strings.Builder }

func (t *searchText) add(s string) {
	t.WriteString(strings.ToLower(s))
	t.WriteByte('\n')
}

func (t *searchText) addLabels(list sessions.Labels) {
	for _, l := range list {
		t.add(l.Key + "=" + l.Value)
	}
}

func (t *searchText) addStopping(lost []*locks.LostGrant) {
	for _, g := range lost[:min(len(lost), maxSearchedClaims)] {
		t.addLabels(g.Labels)
	}
}

// searchTerm is one word of a search. A word of the form key=value matches a part of the name, a whole label, or a whole word of a
// label's value, such as a command's flag. Any other word matches a part of the name or of a label.
type searchTerm struct {
	word string
	// labelPhrase is the search from the word on, with a trailing space, because a label's value may have several words. It is empty
	// unless the word has the form key=value.
	labelPhrase string
}

// searchTerms returns the terms that an object must all match.
func (k Key) searchTerms() (terms []searchTerm) {
	words := strings.Fields(k.Search)
	for i, word := range words {
		term := searchTerm{word: word}
		if key, value, _ := strings.Cut(word, "="); key != "" && value != "" {
			term.labelPhrase = strings.Join(words[i:], " ") + " "
		}
		terms = append(terms, term)
	}
	if k.Host != "" {
		terms = append(terms, searchTerm{word: "\nhost=" + strings.ToLower(k.Host) + "\n"})
	}
	return terms
}

// matches reports whether the term matches a searchText.
func (t searchTerm) matches(text string) bool {
	if isPart := strings.Contains(text, t.word); !isPart || t.labelPhrase == "" {
		return isPart
	}
	name, labels, _ := strings.Cut(text, "\n")
	for label := range strings.SplitSeq(labels, "\n") {
		if rest, ok := strings.CutPrefix(t.labelPhrase, label); ok && strings.HasPrefix(rest, " ") {
			return true
		}
		if _, value, _ := strings.Cut(label, "="); slices.Contains(strings.Fields(value), t.word) {
			return true
		}
	}
	return strings.Contains(name, t.word)
}
