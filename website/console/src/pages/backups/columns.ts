import { bytes } from '../../lib/format';

interface Sizes {
  Size: number;
  Stored: number;
}

function column(title: string, field: keyof Sizes) {
  return {
    title,
    value: (row: Sizes) => row[field],
    text: (row: Sizes) => bytes(row[field]),
    width: 124,
    right: true,
    wide: true,
  };
}

/** sizeColumns are those of a table of backups, of the cluster or of one volume. */
export const sizeColumns = [column('Size', 'Size'), column('Newly stored', 'Stored')];
