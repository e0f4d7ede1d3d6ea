// Work of several steps that the leader drives: restores, new passwords, promotions and reboots.

export interface Operation {
  ID: string;
  /** Namespace is empty for an operation on machines. */
  Namespace: string;
  Kind: string;
  Subject: string;
  Author: string;
  Status: 'running' | 'undoing' | 'done' | 'failed' | 'cancelled';
  Step: string;
  Log?: string[];
  Progress?: string;
  Failure?: string;
  /** Final is set once it is too late to cancel. */
  Final?: boolean;
  /** Apps are those whose data it changes. */
  Apps?: string[];
  CreateTime: number;
}

export const isActive = ({ Status }: Operation) => Status === 'running' || Status === 'undoing';
