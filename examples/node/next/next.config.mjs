// Route handlers of Next.js on a node. Copy this folder into a project that has next, react, react-dom and quorumlite:
//
//   npx next dev
//   curl localhost:3000/notes --json '{"text": "hello"}'
//   curl localhost:3000/notes

export default {
  // Its native library cannot be bundled.
  serverExternalPackages: ["quorumlite"],
};
