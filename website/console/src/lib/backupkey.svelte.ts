// The key of new backups, until the viewer has stored it. It belongs to no page, so that leaving one cannot discard the only copy.
export const backupKey = $state({ text: '' });
