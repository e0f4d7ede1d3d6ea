// The routes below /v1/apply, which take files or an image.
import type { Release } from './apps';
import type { Plan } from './jobs';

export interface UploadedFile {
  Name: string;
  /** A file has Content if it is text, and Base64 otherwise. */
  Content?: string;
  Base64?: string;
  Executable?: boolean;
}

export interface ImageRequest {
  Image: string;
  Name: string;
  Command: string[];
  Ports: string[];
  Domains: string[];
  DomainPort: number;
  Env: string[];
  Secrets: string[];
  Release: string;
  Volumes: string[];
  Count: number;
  Memory: string;
  Once: boolean;
}

export interface ApplyRequest {
  Files?: UploadedFile[];
  Image?: ImageRequest;
  Set?: string;
  Vars?: Record<string, string>;
  Prune?: boolean;
  Force?: boolean;
}

export interface Problem {
  File: string;
  Line: number;
  Column: number;
  Message: string;
}

export interface ApplyStep {
  Verb: 'create' | 'update' | 'start' | 'remove' | 'unchanged' | 'differs';
  Kind: string;
  Namespace: string;
  Name: string;
  Note?: string;
  /** Keys says which keys of a variable change. */
  Keys?: string;
  Plan: Plan | null;
  Done: boolean;
}

export interface ApplyResult {
  Set: string;
  Problems: Problem[] | null;
  Warnings: Problem[] | null;
  Report: { File: string; Line: number; Object: string; Verdict: string; Text: string }[] | null;
  Jobs: { Namespace: string; ID: string; HCL: string }[] | null;
  Steps: ApplyStep[] | null;
  Digest: string;
  Applied: boolean;
  Release?: Release;
}
