package sdk

import (
	"encoding/json"
	"testing"

	"github.com/conch-lock/conch/api"
)

func TestErrorNamesStoppingHolder(t *testing.T) {
	stopping := &api.StoppingHolder{
		Name: "job", Session: 3, Token: 7, Labels: map[string]string{"host": "host-a"},
		RemainingMs: 291_200, DeadlineMs: 285_700, LastHeardMs: 13_400,
	}
	err := errorFromWire("lock", "job", &api.Error{Code: api.Code_HELD, Message: "unavailable", Definite: true, Stopping: stopping})
	want := `lock "job": unavailable; host-a is stopping, and keeps its place until it confirms its stop, or for 4m52s (last heard 13s ago)`
	if got := err.Error(); got != want {
		t.Errorf("the message is %q, want %q", got, want)
	}
	want = `{"code":"HELD","message":"unavailable","definite":true,"stopping":{"name":"job","session":3,"token":7,` +
		`"labels":{"host":"host-a"},"mode":"exclusive","permits":0,"remaining_ms":291200,"deadline_ms":285700,"last_heard_ms":13400}}`
	if got, _ := json.Marshal(err); string(got) != want {
		t.Errorf("the JSON is %s, want %s", got, want)
	}
}
