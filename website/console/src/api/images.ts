// The container images on a node, and those that the cluster holds.

export interface Image {
  Digest: string;
  Names: string[] | null;
  Size: number;
  LastUsed: string;
  Tasks: string[] | null;
  HiddenTasks?: number;
}

export interface Pruned {
  Images: Image[] | null;
  Freed: number;
}

/** PullProgress is a line of the answer to a pull. The last has an Image or an Error. */
export interface PullProgress {
  Done?: number;
  Total?: number;
  Image?: Image;
  Error?: string;
}

export interface LoadedImage {
  Digest: string;
  Namespace?: string;
  Repositories?: string[];
  Names: string[] | null;
  FormerNames: string[] | null;
  Size: number;
  Holders: { Name: string; Status: string }[] | null;
  BackedUp: boolean;
  Jobs: string[] | null;
  HiddenJobs: number;
  Problem: string;
}

export interface Removal {
  Deleted: string[] | null;
}

export const shortDigest = (digest: string) => digest.replace(/^\w+:/, '').slice(0, 12);

export const shortNames = (names: string[] | null) =>
  (names ?? []).map((name) => name.replace(/^docker\.io\/(library\/)?/, '')).join(', ');
