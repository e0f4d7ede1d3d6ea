package kinds

// App is the type of KindApp.
type App struct {
	Jobs    []string `json:"jobs" doc:"The job blocks of other files that form this app. A job with the app's name needs no mention."`
	Stopped bool     `json:"stopped" doc:"Stops it. Its other attributes and its jobs count again once this is taken out."`
	Command []string `json:"command" is:"mixed" doc:"For an app that only has an image: what runs instead of the image's command."`
	Git     *Git     `json:"git" doc:"Builds and deploys a repository."`
	Settings
	PreviewEnv      map[string]string `json:"preview_env" doc:"The variables that previews get instead."`
	PreviewSecrets  map[string]Secret `json:"preview_secrets" doc:"The same for secrets."`
	PlainPreviewEnv map[string]Secret `json:"plain_preview_env" doc:"The same for plain_env."`
	Services        []*Service        `json:"service" doc:"The settings of one service or process, from image to cron."`
}

// Service is a block of an App.
type Service struct {
	Name string `json:"name" is:"label" doc:"The service."`
	Settings
}

// Settings are what steppe set, env, domain, cron and db attach change.
type Settings struct {
	Image            string            `json:"image" doc:"The image. For an app with other files, it replaces theirs."`
	Port             int               `json:"port" doc:"Where it serves HTTP. For an app that only has an image, the default is 80."`
	Count            *int              `json:"count" doc:"Instances."`
	CPU              int               `json:"cpu" doc:"Reserved MHz."`
	CPULimit         float64           `json:"cpu_limit" doc:"The most cores."`
	MemoryMB         int               `json:"memory" doc:"MB, reserved and as the limit."`
	ReservedMemoryMB int               `json:"reserve_memory" doc:"Reserved MB, if that is to be less."`
	Start            string            `json:"start" is:"mixed" doc:"A shell command that starts it."`
	Release          string            `json:"release" is:"mixed" doc:"A shell command that runs before each release, such as a migration."`
	Health           string            `json:"health" is:"mixed" doc:"The path of its HTTP check."`
	StopTimeout      Duration          `json:"stop_timeout" doc:"The time that it has to stop."`
	Volumes          []string          `json:"volumes" doc:"Directories whose files all instances share and keep."`
	Disposable       []string          `json:"disposable" doc:"Paths whose files may end with each instance."`
	Env              map[string]string `json:"env" doc:"Variables."`
	Secrets          map[string]Secret `json:"secrets" doc:"Variables that are stored encrypted."`
	PlainEnv         map[string]Secret `json:"plain_env" doc:"Variables that look secret, and are stored as text all the same."`
	BuildEnv         []string          `json:"build_env" doc:"The names of the variables that builds get too."`
	UnsetEnv         []string          `json:"unset_env" doc:"Variables of its other files that it does not get."`
	UnsetDomains     []string          `json:"unset_domains" doc:"Hosts of its other files that are not served."`
	Autoscale        *Autoscale        `json:"autoscale" doc:"Lets the load choose the count."`
	Uses             []*Use            `json:"uses" doc:"Gives it the address and credentials of this database or service, and starts it after that."`
	Offers           []*Offer          `json:"offer" doc:"Says who may use its service of this name."`
	Domains          []*Domain         `json:"domain" doc:"Serves it under this host name."`
	Crons            []*Cron           `json:"cron" doc:"Runs a command on a schedule, with the app's image and variables."`
}

// Autoscale is a block of Settings.
type Autoscale struct {
	Min      int     `json:"min" doc:"The lowest count."`
	Max      int     `json:"max" is:"required" doc:"The highest count."`
	CPU      int     `json:"cpu" doc:"The percentage of its CPU that an instance should use."`
	Memory   int     `json:"memory" doc:"The same for memory."`
	Requests float64 `json:"requests" doc:"Requests per second for each instance."`
	InFlight float64 `json:"in_flight" doc:"Concurrent requests for each instance."`
	Off      bool    `json:"off" doc:"Keeps the bounds, and leaves the count alone."`
}

// Use is a block of Settings.
type Use struct {
	Name      string `json:"name" is:"label" doc:"The database or service."`
	Namespace string `json:"namespace" doc:"That of the service, which must have offered it."`
	Variable  string `json:"variable" doc:"Gets a database's URL in place of DATABASE_URL, or begins the names of a service's variables."`
	Parts     bool   `json:"parts" doc:"Also gives the URL's parts, such as PGHOST."`
}

// Offer is a block of Settings.
type Offer struct {
	Name       string   `json:"name" is:"label" doc:"The service."`
	Namespaces []string `json:"namespaces" doc:"May use it, besides its own."`
	Variables  []string `json:"variables" doc:"The secrets that its users get."`
}

// Domain is a block of Settings.
type Domain struct {
	Host     string   `json:"host" is:"label" doc:"The host, or auto for a name below the cluster's domain."`
	Port     int      `json:"port" doc:"The port that serves it, if there are several."`
	Redirect string   `json:"redirect" doc:"Sends visitors to this host or URL."`
	Compress bool     `json:"compress" doc:"Compresses answers."`
	User     Secret   `json:"user" doc:"Asks for this USER:PASSWORD. The password may be a bcrypt hash."`
	Login    bool     `json:"login" doc:"Serves only teammates."`
	Roles    []string `json:"roles" doc:"Only those with one of these roles or policies."`
	Open     []string `json:"open" doc:"Paths that need no login."`
}

// Cron is a block of Settings.
type Cron struct {
	Name     string     `json:"name" is:"label" doc:"The cron job."`
	Schedule string     `json:"schedule" is:"required" doc:"A cron expression."`
	TimeZone string     `json:"time_zone" doc:"Its zone, if that is not UTC."`
	Command  []string   `json:"command" is:"required,mixed" doc:"The program and its arguments."`
	Timeout  Duration   `json:"timeout" doc:"Ends a run that takes longer."`
	Source   *EnvSource `json:"env_source" doc:"Makes what the command prints the app's secrets, as steppe env source does."`
}

// EnvSource is a block of a Cron.
type EnvSource struct {
	Image    string `json:"image" doc:"Has the command, if the app's image does not."`
	Audience string `json:"audience" doc:"Gives the command a token for this store."`
}

// Git is a block of an App.
type Git struct {
	Repository     string    `json:"repository" is:"required" doc:"Its address."`
	Watch          string    `json:"watch" doc:"Deploys this branch, now and after every push."`
	Branch         string    `json:"branch" doc:"Deploys this branch once. Without either, the default branch."`
	Dir            string    `json:"dir" doc:"The app's directory or file in it."`
	Dockerfile     string    `json:"dockerfile" doc:"The path of the Dockerfile."`
	Target         string    `json:"target" doc:"Its stage."`
	MemoryMB       int       `json:"build_memory" doc:"MB for a build."`
	Prune          bool      `json:"prune" doc:"Removes what the repository's files no longer have."`
	MaxPreviews    int       `json:"max_previews" doc:"Gives up to so many other branches a preview."`
	CopyData       bool      `json:"preview_data" doc:"Gives previews the app's data."`
	PublicPreviews bool      `json:"public_previews" doc:"Serves them without a login."`
	HostKey        string    `json:"host_key" doc:"The key of its SSH server. Without it, the first that is seen."`
	Token          Secret    `json:"git_token" doc:"TOKEN or USER:TOKEN, for https. Without it, a stored one stays."`
	DeployKey      Secret    `json:"deploy_key" doc:"The key for SSH, as export writes it. Without it, the cluster makes one."`
	HookSecret     Secret    `json:"hook_secret" doc:"The secret of its webhook. Without it, the cluster makes one."`
	Rehearse       *Rehearse `json:"rehearse" doc:"Tries each commit on a fork first."`
}

// Rehearse is a block of Git.
type Rehearse struct {
	Secrets []string `json:"with_secrets" doc:"The secrets that the fork gets."`
	Allow   []string `json:"allow" doc:"The outside addresses that it may reach."`
}

// Database is the type of KindDatabase.
type Database struct {
	Engine   string            `json:"engine" is:"required" doc:"postgres, mariadb or valkey."`
	Version  string            `json:"version" doc:"Without it, a new database gets the newest. steppe db upgrade changes it."`
	Image    string            `json:"image" doc:"Replaces the official image."`
	MemoryMB int               `json:"memory" doc:"MB."`
	CPU      int               `json:"cpu" doc:"Reserved MHz."`
	CPULimit float64           `json:"cpu_limit" doc:"The most cores."`
	SizeMB   int               `json:"size" doc:"MB of a new database's volume. steppe volume set changes it."`
	Replica  bool              `json:"replica" doc:"Keeps a second PostgreSQL server on another machine."`
	Env      map[string]string `json:"env" doc:"Variables of its server."`
	Secrets  map[string]Secret `json:"secrets" doc:"Variables that are stored encrypted."`
	PlainEnv map[string]Secret `json:"plain_env" doc:"Variables that look secret, and are stored as text all the same."`
}
