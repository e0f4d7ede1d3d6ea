// The backups of the cluster and its volumes. Times are in nanoseconds, and 0 for never.
import type { HostVolume } from './volumes';

/** Activity is the record of saving or of verifying. A request is open while Requested is above Served. */
export interface Activity {
  Requested: number;
  Served: number;
  Next: number;
  Started: number;
  Ended: number;
  Succeeded: number;
  Problem?: string;
  Failed?: number;
  Canceled?: boolean;
}

export interface BackupConfig {
  Destination: { Address: string; Endpoint?: string; MachineName?: string };
  Settings: {
    Schedule: string;
    TimeZone?: string;
    Keep: { Hours: number; Daily: number; Weekly: number; Monthly: number };
    Disabled?: boolean;
  };
  Saving: Activity;
  Verifying: Activity;
  OverdueAt: number;
  Displaced?: boolean;
  Unpruned?: string;
  /** Recovery is set in a cluster that was restored from a backup. */
  Recovery?: {
    At: number;
    ReleasedAt?: number;
    ResumedAt?: number;
    /** Following is set in a standby cluster, also after its release. */
    Following?: { Problem?: string };
  };
}

export interface BackupStatus {
  Config: BackupConfig | null;
  OnHold: boolean;
  /** In a standby cluster, DataAt is the time of the oldest data, and LookedAt when it last listed the backups. */
  DataAt?: number;
  LookedAt?: number;
  LastRun?: Run;
  Saving: boolean;
  Verifying: boolean;
  /** Volumes have only their newest point here. */
  Volumes: SavedVolume[];
  Uncovered: Uncovered[];
  Hidden?: number;
}

export interface Uncovered {
  Namespace: string;
  Name: string;
  Kind: string;
  NodeName?: string;
  /** Remedy is a command, or else advice. */
  Remedy: string;
}

export interface Run {
  ID: string;
  Started: number;
  Ended: number;
  Volumes: number;
  Failed: number;
  /** Older counts the volumes of which it has only an earlier backup, and Oldest is the time of the oldest. */
  Older?: number;
  Oldest?: number;
  Unfinished?: boolean;
  Size: number;
  Stored: number;
}

/** Point is one backup of one volume. */
export interface Point {
  ID: string;
  RunID?: string;
  At: number;
  Paused?: number;
  Files: number;
  Size: number;
  Stored: number;
  /** Local is set for a copy on the volume's own machine. */
  Local?: boolean;
}

export interface Restore {
  Phase: 'waiting' | 'running' | 'missing' | 'restored' | 'skipped' | 'failed';
  Job?: string;
  Point: Point;
  /** Earlier is the backup that a standby cluster has until the restore has succeeded. */
  Earlier?: Point;
  Problem?: string;
  SetAside?: string;
  Ended?: number;
}

/** SavedVolume has the backups of a volume, the newest first, and outlives it. */
export interface SavedVolume {
  ID: string;
  Namespace: string;
  Name: string;
  NodeName: string;
  Points?: Point[];
  /** Local has the copies on the volume's own machine, which count as no backups. */
  Local?: { Points?: Point[]; Problem?: string };
  Problem?: string;
  Warnings?: string[];
  Damage?: string;
  Restore?: Restore;
  Deleted?: boolean;
  Progress?: { Doing: string; Done: number; Size: number };
}

/** restorable returns a volume's backups and local copies, the newest first. */
export function restorable({ Points = [], Local }: SavedVolume): Point[] {
  return [...Points, ...(Local?.Points ?? [])].sort((a, b) => b.At - a.At);
}

export interface RestorePlan {
  Volume: HostVolume;
  Restore: Restore;
  Replaces: boolean;
  LostNodeName?: string;
  /** Others share a writer with the volume, and are not restored with it. Job is such a writer. */
  Others?: string[];
  Job?: string;
  /** Warnings name the releases since the backup. */
  Warnings?: string[];
}

export interface JobRestorePlan {
  Volumes: RestorePlan[];
  Warnings?: string[];
}

export interface AppRestorePlan extends JobRestorePlan {
  At: number;
  /** Release is the number of the release that comes back, or 0. */
  Release: number;
  Notes?: string[];
  Expect: string[];
}

export interface Release {
  /** At is the time of the backup that a standby cluster starts from. */
  At?: number;
  /** Newer is the time of a backup at the address that is newer than the restored one. */
  Newer?: number;
  /** Notes name the volumes whose data is older than the restored backup. */
  Notes?: string[];
  Warnings?: string[];
}
