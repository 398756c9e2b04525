package etcd

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

// etcdVersion is the etcd version that the server reports. Clients use the version to decide which features to use.
const etcdVersion = "3.6.0"

// handleVersion serves GET /version.
func (n *server) handleVersion(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusOK, map[string]string{"etcdserver": etcdVersion, "etcdcluster": etcdVersion, "storage": etcdVersion})
}

// handleHealth serves GET /health, for load balancers. With ?serializable=true, the node is healthy even without a leader.
func (n *server) handleHealth(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), 2*time.Second)
	defer cancel()
	check := n.local.CheckServing
	if r.URL.Query().Get("serializable") == "true" {
		check = n.local.CheckAlive
	}
	if err := check(ctx); err != nil {
		writeJSON(w, http.StatusServiceUnavailable, map[string]string{"health": "false", "reason": err.Error()})
		return
	}
	writeJSON(w, http.StatusOK, map[string]string{"health": "true", "reason": ""})
}

// handleLivez serves GET /livez, which the kubelet uses to probe etcd. Conch's own HTTP API serves /readyz.
func (n *server) handleLivez(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), 2*time.Second)
	defer cancel()
	if err := n.local.CheckAlive(ctx); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	_, _ = w.Write([]byte("ok\n")) // a write only fails if the client has disconnected
}

// healthServer implements grpc.health.v1.Health, which Kubernetes and Envoy use to probe a node. As with etcd, only the empty
// service name is known. It stands for the whole node, which is SERVING until it shuts down.
type healthServer struct {
	healthpb.UnimplementedHealthServer
	*server
}

// Check returns the health of the node.
func (p *healthServer) Check(_ context.Context, r *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	if r.GetService() != "" {
		return nil, status.Error(codes.NotFound, "unknown service")
	}
	return &healthpb.HealthCheckResponse{Status: p.servingStatus()}, nil
}

// List returns the health of the node, under the empty service name.
func (p *healthServer) List(context.Context, *healthpb.HealthListRequest) (*healthpb.HealthListResponse, error) {
	return &healthpb.HealthListResponse{Statuses: map[string]*healthpb.HealthCheckResponse{"": {Status: p.servingStatus()}}}, nil
}

// Watch sends the current health of the node, and sends NOT_SERVING when the node shuts down.
func (p *healthServer) Watch(r *healthpb.HealthCheckRequest, client healthpb.Health_WatchServer) error {
	resp := &healthpb.HealthCheckResponse{Status: p.servingStatus()}
	if r.GetService() != "" {
		resp.Status = healthpb.HealthCheckResponse_SERVICE_UNKNOWN
	}
	if err := client.Send(resp); err != nil {
		return err
	}
	ctx, end := p.streamContext(client.Context())
	defer end()
	<-ctx.Done()
	if r.GetService() == "" && p.stopping.Err() != nil {
		if err := client.Send(&healthpb.HealthCheckResponse{Status: p.servingStatus()}); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

func (p *healthServer) servingStatus() healthpb.HealthCheckResponse_ServingStatus {
	if p.stopping.Err() != nil {
		return healthpb.HealthCheckResponse_NOT_SERVING
	}
	return healthpb.HealthCheckResponse_SERVING
}

func writeJSON(w http.ResponseWriter, code int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(v) // a write only fails if the client has disconnected
}
