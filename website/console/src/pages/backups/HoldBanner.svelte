<!-- @component Hold for the overview. It comes with the other views, so that the first one stays small. -->
<script lang="ts">
  import type { BackupStatus } from '../../api/backups';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Hold from './Hold.svelte';
  import { isBusy } from './state';

  const status = query<BackupStatus>(() => session.mayOn('Operator', 'read') && '/v1/backup', {
    busy: (now) => now.OnHold && isBusy(now),
  });
</script>

{#if status.data?.OnHold}<div><Hold status={status.data} /></div>{/if}

<style>
  div {
    margin-bottom: var(--s4);
  }
</style>
