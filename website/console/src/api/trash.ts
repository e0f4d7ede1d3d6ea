import { path, url } from './client';

export interface TrashEntry {
  Namespace: string;
  Kind: string;
  Name: string;
  Index: number;
  ObjectKey?: { Kind: string };
  NodeName?: string;
  Collected?: boolean;
  PartOf?: string;
  Versions: number;
  DeleteTime: number;
  ExpireTime: number;
}

export interface Restored {
  Notes?: string[];
}

export function trashURL({ Namespace, Kind, Name, Index }: TrashEntry): string {
  return url(path`/v1/trash/${Kind}/${Name}`, { namespace: Namespace, deleted: Index });
}
