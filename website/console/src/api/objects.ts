// The Kubernetes objects that kubectl, Helm or steppe apply have stored.
import { url, type Params } from './client';

/** ObjectKey has no Namespace for an object of the whole cluster, and no Group for Kubernetes' core group. */
export interface ObjectKey {
  Namespace: string;
  Group: string;
  Kind: string;
  Name: string;
}

export interface ObjectRow extends ObjectKey {
  Job?: string;
  Variable?: string;
  Waiting?: string;
  HeldBy?: string[];
  CreateTime: number;
  /** Manifest is there only if the object was asked for by its name. */
  Manifest?: string;
}

export const objectsURL = (params: Params) => url('/v1/standing/objects', params);
