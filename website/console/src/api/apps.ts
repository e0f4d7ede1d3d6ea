// Applications as their owners see them: settings, releases and databases.
import { path, url } from './client';

export type Source = 'file' | 'setting' | 'database';

export interface EnvVariable {
  Name: string;
  Value: string;
  Secret: boolean;
  Source: Source;
}

export interface Service {
  Name: string;
  Job: string;
  Main: boolean;
  Image: string;
  Count: number;
  CPU: number;
  MemoryMB: number;
  ReleaseCommand?: string;
  Set: string[] | null;
  Variables: EnvVariable[] | null;
  Domains: { Host: string; Source: Source }[] | null;
  Volumes: { Name: string; Path: string }[] | null;
}

export interface Cron {
  Name: string;
  Schedule: string;
  TimeZone: string;
  Command: string[];
  Job: string;
  Service: string;
  Stopped?: boolean;
}

export interface Database {
  Name: string;
  Engine: string;
  Version: string;
  Volume: string;
  Apps: string[] | null;
  Warnings: string[] | null;
}

export interface App {
  Namespace: string;
  Name: string;
  Project: boolean;
  /** Locked says why the application takes no settings. */
  Locked?: string;
  Services: Service[] | null;
  Crons: Cron[] | null;
  Databases: Database[] | null;
}

export interface Change {
  Service?: string;
  Env?: Record<string, string>;
  Secrets?: Record<string, string>;
  UnsetEnv?: string[];
  AddDomains?: string[];
  RemoveDomains?: string[];
  DomainPort?: number;
  Image?: string;
  ReleaseCommand?: string;
  CPU?: number;
  MemoryMB?: number;
  Count?: number;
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
}

export interface Result {
  Release: Release | null;
  Notes: string[] | null;
  Warnings: string[] | null;
}

export type AppName = Pick<App, 'Name' | 'Namespace'>;

/** appURL is the address of an application in the API, or of one of its parts such as "releases". */
export function appURL({ Name, Namespace }: AppName, part = ''): string {
  return url(path`/v1/app/${Name}` + (part && `/${part}`), { namespace: Namespace });
}
