package service

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/locks"
)

// historyPage selects the tenures of one response: those with the highest fencing tokens below beforeToken.
type historyPage struct {
	limit       int
	beforeToken locks.Token // 0 on the first page
	// revision is a change of the name after which no tenure below beforeToken began or ended, so that the read can start there. It is 0
	// if the read has to start at the newest change.
	revision uint64
}

// decodeHistoryPage decodes the limit of a request, and its page, which is empty or comes from encodeHistoryPage.
func decodeHistoryPage(limit uint32, page string) (historyPage, *api.Error) {
	n, e := pageLimit(limit)
	if e != nil || page == "" {
		return historyPage{limit: n}, e
	}
	tokenText, revisionText, _ := strings.Cut(page, "-")
	token, tokenErr := strconv.ParseUint(tokenText, 10, 64)
	revision, revisionErr := strconv.ParseUint(revisionText, 10, 64)
	if tokenErr != nil || revisionErr != nil || token == 0 {
		return historyPage{}, apierror.Invalid("page: got %.50q: must be the next_page of the previous response, or empty", page)
	}
	return historyPage{limit: n, beforeToken: locks.Token(token), revision: revision}, nil
}

// encodeHistoryPage returns the next_page of a response. The arguments are the fields of historyPage.
func encodeHistoryPage(beforeToken, revision uint64) string {
	return fmt.Sprintf("%d-%d", beforeToken, revision)
}

func (p historyPage) isFirst() bool { return p.beforeToken == 0 }

// includes reports whether a tenure is older than the tenures of the previous pages.
func (p historyPage) includes(token locks.Token) bool { return p.isFirst() || token < p.beforeToken }

// splitPage divides tenures, oldest first, into the newest ones that fit into a page, and the older ones.
func splitPage[T interface{ SizeVT() int }](tenures []T, limit int) (older, page []T) {
	first, size := len(tenures), 0
	for first > 0 && len(tenures)-first < limit {
		size += tenures[first-1].SizeVT() + 8
		if size > maxPageBytes && first < len(tenures) {
			break
		}
		first--
	}
	return tenures[:first], tenures[first:]
}
