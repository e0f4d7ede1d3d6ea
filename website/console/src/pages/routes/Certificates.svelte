<!-- @component The certificates of the hosts of some routes. -->
<script lang="ts">
  import { RotateCw } from 'lucide';
  import { put, url } from '../../api/client';
  import type { Route } from '../../api/cluster';
  import { sentence } from '../../lib/format';
  import { links } from '../../lib/links';
  import { session } from '../../lib/session.svelte';
  import type { Tone } from '../../lib/tone';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Status from '../../ui/Status.svelte';
  import Table from '../../ui/Table.svelte';
  import Time from '../../ui/Time.svelte';

  let { routes }: { routes: Route[] } = $props();
  const hosts = $derived([...new Map(routes.filter((route) => route.Certificate).map((route) => [route.Host, route])).values()]);
  const troubled = $derived(hosts.filter((route) => route.Certificate?.Problem));

  function stateOf({ Certificate: certificate }: Route): { word: string; tone: Tone } {
    if (certificate?.Lapsed || (certificate?.NotAfter && certificate.NotAfter < Date.now() * 1e6)) {
      return { word: 'expired', tone: 'bad' };
    }
    if (certificate?.Problem) {
      return { word: 'has a problem', tone: 'warn' };
    }
    return certificate?.Source === 'cluster' ? { word: 'self-signed', tone: 'neutral' } : { word: 'valid', tone: 'good' };
  }

  async function retry({ Namespace, Host }: Route): Promise<string> {
    await put(url('/v1/routes/retry', { namespace: Namespace, host: Host }));
    return `The certificate of ${Host} is ordered again.`;
  }
</script>

{#snippet status(route: Route)}<Status {...stateOf(route)} />{/snippet}
{#snippet renews(route: Route)}<Time at={route.Certificate?.RenewAt} />{/snippet}
{#snippet expires(route: Route)}<Time at={route.Certificate?.NotAfter} />{/snippet}

{#if troubled.length > 0}
  <Card title="Problems with certificates" flush>
    <ul class="list">
      {#each troubled as route (route.Host)}
        {const retryAt = $derived(route.Certificate?.RetryAt)}
        <li class="row">
          <div class="grow">
            <strong>{route.Host}</strong>
            {#if retryAt}<span class="muted small">next attempt <Time at={retryAt} /></span>{/if}
            <p>{sentence(route.Certificate?.Problem ?? '')}</p>
          </div>
          {#if retryAt && session.may(route.Namespace, 'submit-job')}
            <Action label="Retry now" icon={RotateCw} small run={() => retry(route)} />
          {/if}
        </li>
      {/each}
    </ul>
  </Card>
{/if}

{#if hosts.length > 0}
  <Card title="Certificates" flush>
    {#snippet actions()}
      {#if hosts.some((route) => route.Certificate?.Source === 'cluster')}
        <a class="small" href={session.mayOn('Operator', 'write') ? '/ui/routes?do=certificates' : links.manual('https')}>
          Get trusted ones
        </a>
      {/if}
    {/snippet}
    <Table
      label="Certificates"
      rows={hosts}
      key={(route) => route.Host}
      sortBy="Host"
      columns={[
        { title: 'Host', value: (route) => route.Host },
        { title: 'Status', value: (route) => stateOf(route).word, cell: status, width: 144 },
        { title: 'Issuer', value: (route) => route.Certificate?.Issuer, muted: true, wide: true },
        {
          title: 'Renews',
          value: (route) => route.Certificate?.RenewAt,
          cell: renews,
          width: 170,
          right: true,
          muted: true,
          wide: true,
        },
        {
          title: 'Expires',
          value: (route) => route.Certificate?.NotAfter,
          cell: expires,
          width: 170,
          right: true,
          muted: true,
          wide: true,
        },
      ]}
    />
  </Card>
{/if}
