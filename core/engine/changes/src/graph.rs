//! Topological sorting.

/// Returns all nodes, each after those that it `needs` and otherwise in ascending order.
///
/// An edge that closes a cycle is ignored, and `on_cycle` gets the nodes of the cycle: each needs
/// the next, and the last needs the first.
pub(crate) fn sort(needs: &[Vec<usize>], mut on_cycle: impl FnMut(&[usize])) -> Vec<usize> {
    #[derive(Clone, Copy)]
    enum State {
        New,
        OnPath { depth: usize },
        Sorted,
    }
    let mut states = vec![State::New; needs.len()];
    let mut edges: Vec<_> = needs.iter().map(|needed| needed.iter().copied()).collect();
    let mut starts = 0..needs.len();
    let mut path = Vec::<usize>::new();
    let mut sorted = Vec::new();
    loop {
        let next = match path.last() {
            Some(&node) => edges[node].next(),
            None => starts.next(),
        };
        match next.map(|node| (node, states[node])) {
            Some((node, State::New)) => {
                states[node] = State::OnPath { depth: path.len() };
                path.push(node);
            }
            Some((_, State::OnPath { depth })) => on_cycle(&path[depth..]),
            Some((_, State::Sorted)) => {}
            None => {
                let Some(node) = path.pop() else { return sorted };
                states[node] = State::Sorted;
                sorted.push(node);
            }
        }
    }
}
