package kinds

import (
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
)

// Scheduler is the type of KindScheduler. A paused broker and refused registrations are measures of the moment, which files leave alone.
type Scheduler struct {
	SchedulerAlgorithm            string  `json:"scheduler_algorithm" doc:"binpack or spread."`
	MemoryOversubscriptionEnabled bool    `json:"memory_oversubscription" doc:"Lets tasks use memory up to their memory_max."`
	ServiceSchedulerEnabled       bool    `json:"preempt_service_scheduler" doc:"Lets service jobs evict instances of lower priority."`
	BatchSchedulerEnabled         bool    `json:"preempt_batch_scheduler" doc:"The same for batch jobs."`
	SystemSchedulerEnabled        bool    `json:"preempt_system_scheduler" doc:"The same for system jobs."`
	SysBatchSchedulerEnabled      bool    `json:"preempt_sysbatch_scheduler" doc:"The same for sysbatch jobs."`
	Threshold                     float64 `json:"mass_loss_threshold" doc:"The share of the nodes that must vanish together to engage the brake."`
	MinNodes                      int     `json:"mass_loss_nodes" doc:"The least number of them."`
	Rate                          int     `json:"mass_loss_rate" doc:"Nodes that are marked down per minute meanwhile; -1 for none."`
	Enabled                       bool    `json:"rebalance" doc:"Moves running services to better nodes."`
	MaxMoves                      int     `json:"rebalance_moves" doc:"The most moves per minute."`
	MinGain                       float64 `json:"rebalance_gain" doc:"How much higher another node's score must be."`
}

func newScheduler() any {
	return &Scheduler{SchedulerAlgorithm: model.AlgorithmBinpack, SystemSchedulerEnabled: true}
}

// Ingress is the type of KindIngress.
type Ingress struct {
	Email           string   `json:"email" doc:"Turns ACME on, with this contact address."`
	Directory       string   `json:"directory" doc:"The ACME directory, if it is not Let's Encrypt's."`
	DirectoryCA     string   `json:"directory_ca" is:"lines" doc:"Its root certificate in PEM form."`
	BindingID       string   `json:"eab_id" doc:"The ID of an external account binding."`
	BindingKey      Secret   `json:"eab_key" doc:"Its key. Without it, the stored one stays."`
	Domain          string   `json:"domain" doc:"Routes without a host get a name below this domain."`
	Registry        string   `json:"registry" doc:"The host at which the cluster takes docker push."`
	Login           string   `json:"login" doc:"The host of the page on which teammates log in."`
	FloatingAddress string   `json:"floating_address" doc:"An IPv4 address that one healthy node holds."`
	TrustedProxies  []string `json:"trusted_proxies" doc:"The addresses and ranges whose forwarded headers count."`
	Classes         []string `json:"classes" doc:"Other controllers' Kubernetes classes that Steppe serves."`
	Tags            bool     `json:"tags" doc:"Serves the routes in Traefik's and Fabio's tags."`
	AccessLog       bool     `json:"access_log" doc:"Has each node log its requests."`
}

// Zone is the type of KindZone.
type Zone struct {
	Provider  string `json:"provider" is:"required" doc:"cloudflare, rfc2136 or command."`
	Secret    Secret `json:"secret" doc:"The API token, or the TSIG key in base64."`
	Server    string `json:"server" doc:"For rfc2136: the primary name server."`
	KeyName   string `json:"key_name" doc:"For rfc2136: the key's name."`
	Algorithm string `json:"algorithm" doc:"For rfc2136: its algorithm, if that is not hmac-sha256."`
	Private   bool   `json:"private" doc:"Publishes private addresses. That also happens if no node has a public one."`
}

// Registry is the type of KindRegistry.
type Registry struct {
	Username string `json:"username" is:"required" doc:"The user's name."`
	Password Secret `json:"password" is:"required" doc:"The password or token."`
}

// Receiver is the type of KindReceiver.
type Receiver struct {
	Kind       string   `json:"kind" doc:"webhook, slack, discord, teams, mattermost, telegram, pagerduty, ntfy, email or heartbeat, if the URL does not tell."`
	URL        Secret   `json:"url" is:"required" doc:"Where it is reached."`
	Secret     Secret   `json:"secret" doc:"A webhook's signing secret, PagerDuty's key, ntfy's token or the SMTP password."`
	Severity   string   `json:"severity" doc:"Only alerts of at least this severity: warning or critical."`
	Namespaces []string `json:"only_namespaces" doc:"Only the alerts of these namespaces."`
	To         []string `json:"to" doc:"The addresses that get e-mail."`
	From       string   `json:"from" doc:"The address that sends it."`
	Interval   Duration `json:"every" doc:"The time between two heartbeats."`
	CA         string   `json:"ca" is:"lines" doc:"Authorities for its certificate, in PEM form."`
}

// Backup is the type of KindBackup.
type Backup struct {
	Address     string   `json:"address" is:"required" doc:"Where they go. steppe backup init connects it, and prints the key."`
	Schedule    string   `json:"schedule" doc:"A cron expression."`
	TimeZone    string   `json:"time_zone" doc:"Its zone, if that is not UTC."`
	Hours       int      `json:"keep_hours" doc:"Keeps all backups of so many hours."`
	Daily       int      `json:"keep_daily" doc:"Keeps the last backup of so many days."`
	Weekly      int      `json:"keep_weekly" doc:"The same for weeks."`
	Monthly     int      `json:"keep_monthly" doc:"The same for months."`
	VerifyEvery Duration `json:"verify_every" doc:"The time between two verifications."`
	Disabled    bool     `json:"disabled" doc:"Turns backups off."`
}

func newBackup() any {
	settings := backup.DefaultSettings()
	return Copy(Copy(&Backup{}, &settings), &settings.Keep)
}

// RebootWindow is the type of KindRebootWindow.
type RebootWindow struct {
	Day      string   `json:"day" is:"required" doc:"Such as Sun."`
	Hours    string   `json:"hours" is:"required" doc:"Such as 03:00-05:00."`
	TimeZone string   `json:"time_zone" is:"required" doc:"Such as Europe/Berlin."`
	Accept   []string `json:"accept" doc:"The apps that a reboot may take down, as APP or NAMESPACE/APP, or *."`
}
