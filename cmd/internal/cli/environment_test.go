package cli

import "testing"

func TestServiceLink(t *testing.T) {
	for _, service := range []string{"BERTH", "BERTH_SERVER", "BERTH_HOST", "BERTH_GRPC", "BERTH_HTTP", "BERTH_RAFT"} {
		for _, variable := range []string{
			"SERVICE_HOST=10.0.0.11", "SERVICE_PORT=7420", "SERVICE_PORT_GRPC=7420",
			"PORT=tcp://10.0.0.11:7420", "PORT_7420_TCP=tcp://10.0.0.11:7420",
			"PORT_7420_TCP_PROTO=tcp", "PORT_7420_TCP_PORT=7420", "PORT_7420_TCP_ADDR=10.0.0.11",
		} {
			if !serviceLink.MatchString(service + "_" + variable) {
				t.Errorf("%s_%s is not recognized", service, variable)
			}
		}
	}
}
