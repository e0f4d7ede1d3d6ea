// Builds of images, and the repositories from which apps are deployed.

export interface Build {
  Namespace: string;
  ID: string;
  Name: string;
  Status: string;
  Reason: string;
  By: string;
  AllocID: string;
  CreateTime: number;
  EndTime: number;
}

export interface Branch {
  Name: string;
  Namespace: string;
  Commit: string;
  Deployed: string;
  Status: string;
  Reason: string;
  URLs: string[] | null;
  AllocID: string;
}

export interface Source {
  Namespace: string;
  App: string;
  Repository: string;
  Dir: string;
  Watch: boolean;
  Databases: string[] | null;
  Domains: string[] | null;
  MaxPreviews: number;
  LeftOut: number;
  Main: Branch;
  Previews: Branch[] | null;
  DeployKey: string;
  Problem: string;
}

export interface Connected {
  HookPath: string;
  HookSecret: string;
}

export const isAtWork = ({ Status }: Build | Branch) => ['pending', 'running', 'waiting', 'deploying'].includes(Status);
