// Namespaces, quotas, and who may do what.

export interface Namespace {
  Open?: boolean;
  Closed?: boolean;
  ReachesAll?: boolean;
  CloudMetadata?: boolean;
  Name: string;
  Description: string;
  Quota: string;
  Meta?: Record<string, string> | null;
  Capabilities?: {
    RouteHosts?: string[];
    OutsideBackends?: string[];
    Registries?: string[];
    NFSExports?: string[];
    NoRoot?: boolean;
    UserNamespaces?: boolean;
    SignedImages?: { Keys: string[]; TrustBuilds?: boolean };
  } | null;
}

type Reserved = 'CPU' | 'Cores' | 'MemoryMB' | 'MemoryMaxMB' | 'DiskMB' | 'Count';
type Stored = 'Objects' | 'Variables' | 'Volumes' | 'VolumeSizeMB' | 'StateMB' | 'ImagesMB';
export type Amounts = Record<Reserved | Stored, number | undefined>;

export interface Limit {
  Region: string;
  RegionLimit: Amounts | null;
}

export interface Quota {
  Name: string;
  Description: string;
  Limits: Limit[] | null;
}

export interface QuotaUsage {
  Name: string;
  Used: Record<string, Limit> | null;
}

export interface Token {
  AccessorID: string;
  SecretID?: string;
  Name: string;
  Type: string;
  Policies: string[] | null;
  Roles: { Name: string }[] | null;
  CreateTime: string;
  ExpirationTime?: string;
  Person?: { Method: string; Name: string };
}

/** A Remnant is something that a deleted token leaves behind, with the command that ends it. */
export interface Remnant {
  Text: string;
  Command: string;
}

/** Lists of policies have no Rules. */
export interface Policy {
  Name: string;
  Description: string;
  Rules?: string;
  JobACL?: object | null;
  /** Former names the deleted namespaces that the policy was for. */
  Former?: string[];
}

export interface Role {
  ID: string;
  Name: string;
}
