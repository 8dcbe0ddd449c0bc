// Three workers that share one node. See docs/guides/deployment.md.
//
//   npx pm2 start ecosystem.config.cjs
//   curl localhost:3000 -d hello
//   npx pm2 reload notes

module.exports = {
  apps: [
    {
      name: "notes",
      script: "app.mjs",
      exec_mode: "cluster",
      instances: 3,
      // Stop an old worker only when its replacement has opened the database.
      wait_ready: true,
      listen_timeout: 30_000,
      // Time to finish requests and to hand the node to another worker.
      kill_timeout: 15_000,
    },
  ],
};
