<script lang="ts">
  import { BellOff } from 'lucide';
  import { url } from '../../api/client';
  import type { Silence } from '../../api/alerts';
  import { links } from '../../lib/links';
  import { alertList } from '../../lib/lists';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Forbidden from '../../ui/Forbidden.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Page from '../../ui/Page.svelte';
  import AlertItems from './AlertItems.svelte';
  import Receivers from './Receivers.svelte';
  import Silences from './Silences.svelte';

  const allowed = $derived(session.namespaces('read-job').length > 0 || session.mayOn('Node', 'read'));
  const alerts = alertList(() => ({ namespace: '*', all: true }));
  const silences = query<Silence[] | null>(() => allowed && url('/v1/alerts/silences', { namespace: '*' }));
  const firing = $derived(
    (alerts.data ?? [])
      .filter((alert) => !alert.EndedAt)
      .sort((a, b) => a.Severity.localeCompare(b.Severity) || b.StartedAt - a.StartedAt),
  );
  const ended = $derived(
    (alerts.data ?? []).filter((alert) => alert.EndedAt).sort((a, b) => (b.EndedAt ?? 0) - (a.EndedAt ?? 0)),
  );
</script>

<Page title="Alerts" lead="Steppe watches its apps, machines and certificates without any setup.">
  {#if allowed}
    <Card title="Firing" flush>
      <Loaded query={alerts} what="the alerts">
        {#if firing.length > 0}
          <AlertItems alerts={firing} silences={silences.data ?? []} />
        {:else}
          <Empty icon={BellOff} title="All is quiet">
            <p>
              A crash loop, a lost node or a full disk would show here. See <a href={links.manual('alerts')}>all the rules</a>.
            </p>
          </Empty>
        {/if}
      </Loaded>
    </Card>
    {#if silences.data?.length || silences.error}<Silences {silences} alerts={alerts.data ?? []} />{/if}
    {#if session.mayOn('Operator', 'read')}<Receivers />{/if}
    {#if ended.length > 0}<Card title="Ended in the last day" flush><AlertItems alerts={ended} silences={[]} /></Card>{/if}
  {:else}
    <Forbidden what="the alerts" />
  {/if}
</Page>
