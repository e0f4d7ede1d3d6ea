<!-- @component Leads from the address of an evaluation to the explanation of its job. -->
<script lang="ts">
  import { url } from '../../api/client';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import { router } from '../../lib/router.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Page from '../../ui/Page.svelte';

  const id = $derived(router.param('currentEval') || router.segments[1]);
  const found = query<{ Namespace: string; JobID: string }[]>(() => id && url('/v1/evaluations', { namespace: '*', prefix: id }));

  $effect(() => {
    const evaluation = found.data?.[0];
    if (evaluation) {
      router.replace(links.job(evaluation.Namespace, evaluation.JobID, 'why'));
    } else if (!id) {
      router.replace(url('/ui/jobs', { status: 'needs attention' }));
    }
  });
</script>

<Page title="Evaluation">
  <Card>
    <Loaded query={found} what="the evaluation">
      <Empty title="The cluster has no evaluation {id}">
        <p>
          Evaluations are forgotten after a while. The tab Why of <a href="/ui/jobs">an app</a> explains its placement now.
        </p>
      </Empty>
    </Loaded>
  </Card>
</Page>
