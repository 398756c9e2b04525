// Package httperror writes an [api.Error] as an HTTP response.
package httperror

import (
	"encoding/json"
	"net/http"
	"strconv"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/webui"
)

// jsonError is the JSON form of an [api.Error].
type jsonError struct {
	Code         string            `json:"code"`
	Message      string            `json:"message"`
	Definite     bool              `json:"definite"`
	Holder       uint64            `json:"holder,omitempty"`
	Token        uint64            `json:"token,omitempty"`
	Since        *time.Time        `json:"since,omitempty"`
	Position     uint32            `json:"position,omitempty"`
	HolderLabels map[string]string `json:"holder_labels,omitempty"`
	RetryAfterMs uint64            `json:"retry_after_ms,omitempty"`
	Revision     uint64            `json:"revision,omitempty"`
	Leader       string            `json:"leader_endpoint,omitempty"`
	Endpoints    []string          `json:"endpoints,omitempty"`
	Stopping     *jsonStopping     `json:"stopping,omitempty"`
}

// jsonStopping is the JSON form of the [api.StoppingHolder] in an error.
type jsonStopping struct {
	Session     uint64            `json:"session"`
	Token       uint64            `json:"token"`
	Labels      map[string]string `json:"labels,omitempty"`
	RemainingMs uint64            `json:"remaining_ms"`
	LastHeardMs uint64            `json:"last_heard_ms"`
}

// WriteHTTPError is [WriteHTTP] for an error from [apierror.Wrap]. Any other error gets the status 404.
func WriteHTTPError(w http.ResponseWriter, err error) {
	if e := apierror.Find(err); e != nil {
		WriteHTTP(w, e)
		return
	}
	// Any other error reports an unknown method.
	writeWithStatus(w, http.StatusNotFound, &api.Error{Code: api.Code_INVALID_ARGUMENT, Message: err.Error(), Definite: true})
}

// WriteHTTP responds to an HTTP request with the JSON form of e and the matching status.
func WriteHTTP(w http.ResponseWriter, e *api.Error) { writeWithStatus(w, httpStatus(e.GetCode()), e) }

func writeWithStatus(w http.ResponseWriter, status int, e *api.Error) {
	w.Header().Set("Content-Type", "application/json")
	if ms := e.GetRetryAfterMs(); ms != 0 {
		w.Header().Set("Retry-After", strconv.FormatUint((ms+999)/1000, 10))
	}
	if status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", webui.Challenge)
	}
	w.WriteHeader(status)
	_, _ = w.Write(append(JSON(e), '\n')) // a failure means that the client is gone
}

// JSON returns the JSON form of e, which all HTTP responses use.
func JSON(e *api.Error) []byte {
	out := jsonError{
		Code: e.GetCode().String(), Message: e.GetMessage(), Definite: e.GetDefinite(), Holder: e.GetHolder(), Token: e.GetToken(),
		Position: e.GetPosition(), HolderLabels: e.GetHolderLabels(), RetryAfterMs: e.GetRetryAfterMs(), Revision: e.GetRevision(),
		Leader: e.GetLeaderEndpoint(), Endpoints: e.GetEndpoints(),
	}
	if ms := e.GetSinceUnixMs(); ms != 0 {
		t := time.UnixMilli(ms).UTC()
		out.Since = &t
	}
	if s := e.GetStopping(); s != nil {
		out.Stopping = &jsonStopping{
			Session: s.GetSession(), Token: s.GetToken(), Labels: s.GetLabels(),
			RemainingMs: s.GetRemainingMs(), LastHeardMs: s.GetLastHeardMs(),
		}
	}
	text, _ := json.Marshal(out) // marshaling strings and numbers cannot fail
	return text
}

// httpStatus maps an error code to the closest HTTP status.
func httpStatus(code api.Code) int {
	switch code {
	case api.Code_INVALID_ARGUMENT, api.Code_FUTURE_REVISION, api.Code_SEQUENCE_TOO_OLD:
		return http.StatusBadRequest
	case api.Code_UNKNOWN_OUTCOME:
		return http.StatusGatewayTimeout
	case api.Code_NO_LEADER, api.Code_UNAVAILABLE:
		return http.StatusServiceUnavailable
	case api.Code_OVERLOADED, api.Code_LIMIT_REACHED:
		return http.StatusTooManyRequests
	case api.Code_CELL_NOT_FOUND, api.Code_SESSION_NOT_FOUND, api.Code_LOCK_NOT_FOUND, api.Code_NOT_FOUND:
		return http.StatusNotFound
	case api.Code_CELL_ELSEWHERE:
		return http.StatusMisdirectedRequest
	case api.Code_COMPACTED:
		return http.StatusGone
	case api.Code_NO_SPACE:
		return http.StatusInsufficientStorage
	case api.Code_UNAUTHENTICATED:
		return http.StatusUnauthorized
	case api.Code_SPACE_READ_ONLY, api.Code_PERMISSION_DENIED:
		return http.StatusForbidden
	case api.Code_INTERNAL:
		return http.StatusInternalServerError
	}
	return http.StatusConflict
}
