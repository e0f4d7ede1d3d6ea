<!-- @component What an empty cluster shows: how to run the first thing. -->
<script lang="ts">
  import { Container, FileCode, Rocket } from 'lucide';
  import { links } from '../../lib/links';
  import { session } from '../../lib/session.svelte';
  import Button from '../../ui/Button.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
</script>

{#if session.namespaces('submit-job', 'register-job').length > 0}
  <p class="muted">Nothing runs yet. Choose a way to begin, or follow the <a href={links.manual('tutorial')}>tutorial</a>.</p>
  <div class="columns ways">
    <Card flush>
      <Empty icon={Rocket} title="Deploy your code">
        <p>A folder or a repository, with or without a Dockerfile.</p>
        <Button label="Choose your code" kind="primary" href={links.run()} />
      </Empty>
    </Card>
    <Card flush>
      <Empty icon={Container} title="Run an image">
        <p>Name an image, and a port or a host name for it.</p>
        <Button label="Run nginx" href={links.run({ image: 'nginx', port: '8080:80' })} />
      </Empty>
    </Card>
    <Card flush>
      <Empty icon={FileCode} title="Bring your files">
        <p>Compose, Kubernetes and Nomad files run as they are.</p>
        <Button label="Open the editor" href={links.run({ from: 'files' })} />
      </Empty>
    </Card>
  </div>
{:else}
  <Card><Empty title="Nothing runs in the namespaces that your token may see" /></Card>
{/if}

<style>
  .ways {
    --column: 260px;
  }
</style>
