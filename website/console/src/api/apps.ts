// Apps as their owners see them: settings, releases and databases.
import type { Build, Source as Repository } from './builds';
import { path, url, type Params } from './client';
import type { InstanceRow, JobRow, Standing } from './cluster';
import type { Operation } from './operations';

export type Source = 'file' | 'setting' | 'database' | 'source';

export interface EnvVariable {
  Name: string;
  Value: string;
  Secret: boolean;
  Source: Source;
  Build?: boolean;
  Database?: string;
}

export interface Domain {
  Host: string;
  Source: Source;
  Redirect?: string;
  User?: string;
  Compress?: boolean;
  /** Team is set if the host serves only teammates. */
  Team?: { Roles?: string[]; Open?: string[] };
  /** TakesGuards is set for a generated name that is guarded because another host is. */
  TakesGuards?: boolean;
}

/** DomainRules that are left out stay as they are, and an empty text ends one. */
export interface DomainRules {
  Redirect?: string;
  Login?: string;
  Compress?: boolean;
  TeamOnly?: boolean;
  Roles?: string[];
  Open?: string[];
}

/** Fork is a private copy of an app. Times are unix nanoseconds. */
export interface Fork {
  Name: string;
  Namespace: string;
  At: number;
  Oldest?: number;
  Release: number;
  Author: string;
  ExpireTime: number;
  Status: 'starting' | 'running' | 'failed' | 'deleting';
  URLs?: string[];
}

/** Layer has what one container has written outside of its volumes. It has an ID once it is in the trash. */
export interface Layer {
  ID?: string;
  JobID: string;
  Task: string;
  Folders: { Path: string; HoldsCode?: boolean }[] | null;
  /** Data has the places with uploads or a database. */
  Data?: { Path: string }[];
  Taken?: string[];
  Erased?: string;
}

export interface Written {
  Layers: Layer[];
}

export interface Service {
  Name: string;
  Job: string;
  Group: string;
  Task: string;
  /** Process is its name in the Procfile. */
  Process?: string;
  Main: boolean;
  Image: string;
  Count: number;
  CPU: number;
  CPULimit?: number;
  MemoryMB: number;
  ReleaseCommand?: string;
  Start?: string;
  Health?: string;
  Port?: number;
  StopTimeout?: number;
  Disposable?: string[];
  Set: string[] | null;
  Variables: EnvVariable[] | null;
  Domains: Domain[] | null;
  Volumes: { Name: string; Path: string; Source?: Source }[] | null;
  /** Links lead to what it uses. Jobs provide that, as far as they are in the app's namespace. */
  Links?: { Namespace: string; Name: string; Jobs?: string[] }[];
}

export interface Cron {
  Name: string;
  Schedule: string;
  TimeZone: string;
  Command: string[];
  Job: string;
  Service: string;
  Timeout?: number;
}

export interface CronStatus extends Cron {
  Next: number[] | null;
  Runs: { Job: string; AllocID?: string; Status: string; Cause?: string; StartTime: number; EndTime: number }[] | null;
}

export interface Database {
  Namespace: string;
  Name: string;
  Engine: string;
  Version: string;
  Volume: string;
  Apps: string[] | null;
  Warnings: string[] | null;
  /** Windows are the times to which it can be restored, oldest first. Check is its last trial restore. */
  Windows?: { From: number; To: number }[];
  Check?: { At: number; Problem?: string };
  Replication?: Replication;
}

/** Replication names the nodes of a database's two servers. */
export interface Replication {
  Primary: string;
  Replica: string;
  InSync: boolean;
  Asynchronous?: boolean;
  Problem?: string;
  Takeover?: { At: number; From: string; To: string; Cause?: string };
}

export interface TimeRestorePlan {
  Name: string;
  At: number;
  BackupAt: number;
  Warnings?: string[];
}

/** TransferPlan says what an upgrade or an import does. Pause is a guess. */
export interface TransferPlan {
  Name: string;
  FromVersion: string;
  Version: string;
  Bytes: number;
  Pause: number;
  Apps: string[] | null;
  Warnings?: string[];
}

export interface App {
  Namespace: string;
  Name: string;
  /** Waiting is set until a release has taken its settings. */
  Waiting?: boolean;
  /** Locked says why the app takes no settings. */
  Locked?: string;
  Services: Service[] | null;
  Databases: Database[] | null;
  PreviewVariables?: EnvVariable[];
}

export interface AppRow {
  Namespace: string;
  Name: string;
  /** Kind is empty until it has jobs. */
  Kind: '' | 'code' | 'files' | 'job' | 'database';
  Standing: Standing;
  Wanted: number;
  Running: number;
  URLs: string[] | null;
  Source: string;
  Release: number;
  Jobs: string[] | null;
  Databases: string[] | null;
  Previews: number;
  ChangeTime: number;
}

export interface Process {
  Name: string;
  Service: string;
  Job: JobRow;
  Group: string;
  Standing: Standing;
  Wanted: number;
  Running: number;
  Instances: InstanceRow[] | null;
}

export interface AppStatus extends AppRow {
  Settings: App;
  Repository: Repository | null;
  Build: Build | null;
  Live: Release | null;
  Newest: Release | null;
  Processes: Process[] | null;
  DatabaseStandings: Record<string, Standing> | null;
  Regions: string[] | null;
  /** PreviewOf is set for a preview, and is the namespace of the app itself. */
  PreviewOf?: string;
}

export interface Belonging {
  Kind: string;
  Name: string;
  Note?: string;
}

export interface RemovalPlan {
  Goes: Belonging[] | null;
  Stays: Belonging[] | null;
  Expect: string[] | null;
  /** Operation is missing in a dry run. */
  Operation: Operation;
}

export interface Change {
  Service?: string;
  Env?: Record<string, string>;
  Secrets?: Record<string, string>;
  UnsetEnv?: string[];
  EnvFile?: string;
  MarkSecret?: string[];
  MarkPlain?: string[];
  Build?: boolean;
  Previews?: boolean;
  AddVolumes?: string[];
  RemoveVolumes?: string[];
  Force?: boolean;
  AddDomains?: string[];
  RemoveDomains?: string[];
  DomainRules?: DomainRules;
  DomainPort?: number;
  Image?: string;
  ReleaseCommand?: string;
  Start?: string;
  Health?: string;
  Port?: number;
  StopTimeout?: number;
  CPU?: number;
  CPULimit?: number;
  MemoryMB?: number;
  Count?: number;
  Replica?: boolean;
  Disposable?: string[];
  Unset?: string[];
  AddCron?: Partial<Cron>;
  RemoveCron?: string;
}

export interface Release {
  Number: number;
  Status: string;
  Author: string;
  Reason: string;
  CreateTime: number;
  Parts: { Job: string; Changed: boolean; Images: Record<string, string> | null }[] | null;
  Steps: string[] | null;
  Failure: string;
  FailedAlloc: string;
  FailedTask: string;
  Serving: number;
  NoBackup?: boolean;
  Commit?: string;
  WatchedUntil?: number;
  /** Withdrawn is set if it failed after it went live. Dropped are the settings that went with it. */
  Withdrawn?: boolean;
  Dropped?: string[];
  /** Unbuilt names the variables for builds that have changed since its image was built. */
  Unbuilt?: string[];
}

export interface Result {
  Release: Release | null;
  /** Stored is set if the change waits for a deploy. */
  Stored?: boolean;
  Notes: string[] | null;
  Warnings: string[] | null;
}

export type AppName = Pick<App, 'Name' | 'Namespace'>;

/** appURL is the address of an app in the API, or of one of its parts such as "releases". */
export function appURL({ Name, Namespace }: AppName, part = '', params: Params = {}): string {
  return url(path`/v1/app/${Name}` + (part && `/${part}`), { namespace: Namespace, ...params });
}
