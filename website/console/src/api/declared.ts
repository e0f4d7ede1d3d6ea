// The routes below /v1/declared, by which one form edits the objects of all kinds.

export interface Key {
  Kind: string;
  Namespace?: string;
  Name?: string;
}

export interface Attribute {
  Name: string;
  Doc: string;
  Type: 'string' | 'bool' | 'integer' | 'number' | 'duration' | 'list' | 'map' | 'block' | 'blocks';
  Secret: boolean;
  Required: boolean;
  /** Optional is set if false, 0 or an empty list is not the same as no value. */
  Optional: boolean;
  Lines: boolean;
  Block: { Attributes: Attribute[] } | null;
}

export type Value = string | number | boolean | string[] | Spec | Spec[];

export interface Spec {
  [name: string]: Value | undefined;
}

export interface Form {
  Name: string;
  About: string;
  Named: boolean;
  Namespaced: boolean;
  Removable: boolean;
  Attributes: Attribute[];
  Defaults: Spec | null;
  Keys: Key[] | null;
}

export interface Stored {
  Spec: Spec;
  Version: string;
  /** Set has applied it, from the file From. */
  Set?: Key;
  From?: string;
}

export interface Planned {
  Digest: string;
  Steps: { Verb: string; Note?: string; Fields?: { Path: string; Old?: string; New?: string }[] }[];
  Warnings?: string[];
  Unmet?: string[];
}

/** nounOf returns "node pool" for node_pool. */
export function nounOf(name: string): string {
  return name.replaceAll('_', ' ');
}
