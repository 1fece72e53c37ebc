package client

import (
	"context"
	"net/http"
	"time"
)

// AlertRule is an element of the setting alerts.rules.
type AlertRule struct {
	Name          string   `json:"name"`
	Types         []string `json:"types,omitempty" doc:"Event types or categories to count"`
	EventSeverity string   `json:"event_severity,omitempty" doc:"Count only events of this severity or higher"`
	Threshold     int      `json:"threshold,omitempty" doc:"Events, on all nodes together, that raise an alert"`
	Window        Duration `json:"window,omitempty"`
	Dedup         Duration `json:"dedup,omitempty" doc:"Least time between two alerts of one group"`
	GroupBy       string   `json:"group_by,omitempty"`
	Severity      string   `json:"severity,omitempty"`
	Disabled      bool     `json:"disabled,omitempty"`
}

// AlertSink is an element of the setting alerts.sinks.
type AlertSink struct {
	Name      string   `json:"name"`
	Type      string   `json:"type"`                 // webhook, email or syslog
	Severity  string   `json:"severity,omitempty"`   // the least that it receives; default warning
	URL       string   `json:"url,omitempty"`        // webhook and syslog
	URLSecret string   `json:"url_secret,omitempty"` // names a secret that holds a webhook's URL
	Secret    string   `json:"secret,omitempty"`     // names a secret that signs a webhook
	CACert    string   `json:"ca_cert,omitempty"`    // PEM; default the system's roots
	To        []string `json:"to,omitempty"`         // email
}

// Alert reports that a rule fired. It is also the body of a webhook.
type Alert struct {
	ID         string          `json:"id"`
	Time       time.Time       `json:"time"`
	Cluster    string          `json:"cluster"`
	Rule       string          `json:"rule"`
	Group      string          `json:"group,omitempty"`
	Severity   string          `json:"severity"`
	Count      int             `json:"count" doc:"At least this many events were in the window"`
	Text       string          `json:"text" doc:"What happened, and to what. Of text from clients it contains only names"`
	Event      Event           `json:"event,omitzero" doc:"One of the events"`
	Deliveries []AlertDelivery `json:"deliveries,omitempty"`
}

// AlertDelivery is the progress of an alert toward one sink.
type AlertDelivery struct {
	Sink     string `json:"sink"`
	State    string `json:"state" enum:"pending,delivered,failed"`
	Attempts int    `json:"attempts"`
	Error    string `json:"error,omitempty"`
}

// AlertList holds recent alerts, newest first, and the rules in force.
type AlertList struct {
	Alerts []Alert     `json:"alerts"`
	Rules  []AlertRule `json:"rules"`
}

// AlertTest selects where a test alert goes.
type AlertTest struct {
	Sink string `json:"sink,omitempty" doc:"Default: every sink"`
}

// Alerts returns the last 1,000 alerts and the rules in force.
func (c *Client) Alerts(ctx context.Context) (*AlertList, error) {
	return getAs[AlertList](ctx, c, "list alerts", "/v1/alerts", nil)
}

// TestAlert sends a test alert to a sink, or to all if sink is empty. Failed
// deliveries are reported in the result, not as an error.
func (c *Client) TestAlert(ctx context.Context, sink string, opts ...CallOption) (*Alert, error) {
	return mutateAs[Alert](ctx, c, "test alerts", http.MethodPost, "/v1/alerts/test", AlertTest{sink}, opts)
}
