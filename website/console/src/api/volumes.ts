// Host volumes, and CSI volumes, which include NFS shares. Only the read of one volume has its Allocations.

export interface StoredVolume {
  Namespace: string;
  ID: string;
  Name: string;
  PluginID: string;
  State: string;
  CreateTime: number;
  Allocations?: { ID: string; Name: string; NodeName: string; ClientStatus: string }[];
}

export interface HostVolume extends StoredVolume {
  NodeID: string;
  NodeName: string;
  HostPath: string;
  CapacityBytes: number;
  Static?: boolean;
  KeptBy?: string[];
  /** SizeMB is the limit of a volume that is a file system image. */
  SizeMB?: number;
  Closed?: 'moving' | 'restoring';
  /** SetBy is the job whose volume block has these settings. */
  Policy?: { Backup?: boolean; Standby?: boolean; StandbyInterval?: number; AutoPromote?: boolean; SetBy?: string };
  Move?: Move;
  Standby?: { NodeID: string; NodeName: string; At?: number; Paused?: number; Problem?: string };
  LastBackup?: number;
  BackupProblem?: string;
  Problem?: string;
}

export interface Move {
  Phase: 'copying' | 'stopping' | 'done' | 'failed';
  NodeName: string;
  FromNodeName: string;
  Copied?: number;
  Size?: number;
  Problem?: string;
  Attempts?: number;
  /** AsOf is set for a promotion, and is the instant of its standby. */
  AsOf?: number;
  Automatic?: boolean;
  EndedAt?: number;
}

export interface Promotion {
  Volumes: string[];
  Jobs: string[] | null;
  FromNodeName: string;
  NodeName: string;
  Lossless: boolean;
  /** What was written between At and Until is lost. */
  At: number;
  Until: number;
  Fenced: boolean;
  Wait?: string;
  Warning?: string;
}

export interface CSIVolume extends StoredVolume {
  ExternalID: string;
  Capacity: number;
  Problem?: string;
  AccessMode: string;
  Attachments: { NodeName: string; State: string; Problem?: string }[] | null;
}
